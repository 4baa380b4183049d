// Sends the waiting commits of a worker in one request. Each keeps its own key and outcome.

import type { Api, Commit } from "./api.js";
import { AuthenticationError, DuetError, fromBody, Unavailable } from "./errors.js";
import type { RequestOptions } from "./request.js";
import { byteLength } from "./results.js";
import { withSpan } from "./telemetry.js";
import type { User } from "./user.js";
import { after, nextTask, now } from "./waiting.js";

const PATH = "/v1/api/sql/commits";
/** The limits of a request. Further commits leave in another one at the same time. */
const [COMMITS_MAX, BYTES_MAX] = [256, 2 ** 20];
/** A larger commit is sent singly, without waiting. */
const COMMIT_MAX_BYTES = 64 * 1024;
/** An upper bound on the key, the trace and the punctuation around each commit in a request. */
const FRAME_BYTES = 256;
/** The longest time for which an unfinished request holds back the next one. */
const HOLD_SECONDS = 0.03;
/** The responses of a proxy that does not pass the route on. */
const UNSUPPORTED = [403, 404, 405];
/** For this long after such a response, commits are sent singly. */
const SINGLY_SECONDS = 60;

/** The response to a commit, or else the options with which it continues singly. */
interface Outcome extends Pick<RequestOptions, "firstFailure" | "user"> {
  response?: object;
  /** Called when the single request has ended, or an attempt of it has failed. */
  release?: () => void;
}

interface Entry {
  commit: Commit;
  bytes: number;
  signal: AbortSignal;
  resolve: (outcome: Outcome) => void;
  reject: (reason: unknown) => void;
}

/** One line of the response. `commit` is a position in the request. */
interface Line {
  commit: number;
  status: number;
  retry_after?: number;
  response: object;
}

/**
 * Makes the first attempts of commits together. Each worker has its own, because workerd does not
 * let one wake-up use the timers and connections of another.
 */
export class Commits {
  /** A job stores one step at a time, so the worker's concurrency limits this queue. */
  readonly #waiting: Entry[] = [];
  #isDraining = false;
  #singlyUntil = -Infinity;

  constructor(private readonly api: Api) {}

  /** Returns the response to a commit. `signal` withdraws it only until it has left. */
  async send<T>(commit: Commit, signal: AbortSignal): Promise<T> {
    const { response, release, ...options } = await this.#share(commit, signal);
    if (response) return response as T;
    const onFailure = (): void => {
      release?.();
      commit.onFailure?.();
    };
    return this.api.transport.json<T>({ ...commit, ...options, onFailure }).finally(release);
  }

  #share(commit: Commit, signal: AbortSignal): Outcome | Promise<Outcome> {
    if (now() < this.#singlyUntil || commit.body.length > COMMIT_MAX_BYTES) return {};
    const bytes = byteLength(commit.body);
    if (bytes > COMMIT_MAX_BYTES) return {};
    return new Promise((resolve, reject) => {
      this.#waiting.push({ commit, bytes: bytes + FRAME_BYTES, signal, resolve, reject });
      // The requests serve all jobs, so they must not join the trace of this one.
      if (!this.#isDraining) void withSpan(undefined, () => this.#drain());
    });
  }

  async #drain(): Promise<void> {
    this.#isDraining = true;
    while (this.#waiting.length > 0) {
      // The other commits of this turn of the event loop can still join.
      await nextTask();
      const holds = this.#takeGroups().map((group) => this.#dispatch(group));
      await holds.at(-1);
    }
    this.#isDraining = false;
  }

  /** Empties the queue, and returns the commits of each request. */
  #takeGroups(): Entry[][] {
    const countMax = now() < this.#singlyUntil ? 1 : COMMITS_MAX;
    const groups: Entry[][] = [];
    let bytes = 0;
    for (const entry of this.#waiting.splice(0)) {
      const last = groups.at(-1);
      if (entry.signal.aborted) {
        entry.reject(entry.signal.reason);
      } else if (last && last.length < countMax && bytes + entry.bytes <= BYTES_MAX) {
        last.push(entry);
        bytes += entry.bytes;
      } else {
        groups.push([entry]);
        bytes = entry.bytes;
      }
    }
    return groups;
  }

  /** Starts the request of a group, and resolves when the next one may leave. */
  #dispatch(group: Entry[]): Promise<void> {
    return new Promise((resolve) => {
      const cancel = after(HOLD_SECONDS, resolve);
      const release = (): void => {
        cancel();
        resolve();
      };
      if (group.length > 1) void this.#sendTogether(group).finally(release);
      else group[0]?.resolve({ release });
    });
  }

  /** Makes one attempt, and gives each commit its outcome as soon as that is known. */
  async #sendTogether(group: Entry[]): Promise<void> {
    const open = new Map(group.entries());
    const body = `{"commits":[${group.map(({ commit }) => framed(commit)).join()}]}`;
    const onStatus = (status: number): void => {
      if (UNSUPPORTED.includes(status)) this.#singlyUntil = now() + SINGLY_SECONDS;
    };
    const request = this.api.request({ path: PATH, body, repeat: "never", onStatus });
    let user: User | undefined;
    let doubt: string | undefined = `the response of ${PATH} has no outcome for this commit`;
    try {
      // An idempotency key counts only for its user, so further attempts must have the same one.
      user = await this.api.transport.login.user(request);
      await this.api.transport.lines({ ...request, user }, (text, leaveNode) => {
        const line = JSON.parse(text) as Line;
        const outcome = outcomeOf(line);
        if (outcome.firstFailure instanceof Unavailable) leaveNode();
        open.get(line.commit)?.resolve({ ...outcome, user });
        open.delete(line.commit);
      });
    } catch (error) {
      // If nothing has run, the single requests find out whether the error also concerns them.
      doubt = error instanceof DuetError && error.maybeApplied ? error.message : undefined;
    }
    for (const { resolve } of open.values()) {
      resolve(doubt === undefined ? {} : { firstFailure: inDoubt(doubt), user });
    }
  }
}

/** Returns a commit as a part of a request. Its body keeps the bytes that a retry will have. */
function framed({ headers, traceparent, body }: Commit): string {
  const fields = JSON.stringify({ idempotency_key: headers["Idempotency-Key"], traceparent });
  return `${fields.slice(0, -1)},"request":${body}}`;
}

function outcomeOf({ status, response, retry_after: retryAfter }: Line): Outcome {
  if (status === 200) return { response };
  const error = fromBody(JSON.stringify(response)) ?? inDoubt(`the commit has status ${status}`);
  // The single request renews the token.
  if (error instanceof AuthenticationError && !error.maybeApplied) return {};
  if (retryAfter) error.retryAfter = retryAfter;
  return { firstFailure: error };
}

function inDoubt(message: string): Unavailable {
  return new Unavailable(message, "NO_RESPONSE", { retryable: true, maybeApplied: true });
}
