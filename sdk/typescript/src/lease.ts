// The requests that concern one leased message.

import { once, type Api } from "./api.js";
import { ChildFailed, type Parent } from "./children.js";
import type { Claims } from "./claims.js";
import { Cancelled, DuetError, LeaseLost, Reject, RetryLater } from "./errors.js";
import { describe, isA } from "./failure.js";
import { expectRejection } from "./rejections.js";
import type { RequestOptions } from "./request.js";
import { WorkSpan } from "./spans.js";
import { literal, qualified, statement, type Statement } from "./sql.js";
import type { Column } from "./values.js";
import { after, now, onAbort, pause } from "./waiting.js";
import { Writes } from "./writes.js";

/** The origin and last error of a dead letter. */
export interface DeadLetter {
  topic_id: string;
  group_id: string;
  partition_id: number;
  offset: number;
  timestamp_ms: number;
  deliveries: number;
  error: string | null;
}

export interface Message {
  topic_id: string;
  partition_id: number;
  offset: number;
  timestamp_ms: number;
  payload: unknown;
  /** The position of its columns in `schemas`. */
  schema?: number;
  op: string;
  deliveries: number;
  /** False if it has no stored steps or waits. */
  has_steps: boolean;
  key?: string;
  user?: string;
  writer?: string;
  traceparent?: string | null;
  dead_letter?: DeadLetter;
  parent?: Omit<Parent, "partition"> & { partition_id: number };
}

export interface Delivery {
  messages: Message[];
  schemas?: Column[][];
  lease_id: string;
}

/** The record of a step or a wait. */
export interface Step {
  name: string;
  state: "done" | "signalled" | "joined" | "timed_out" | "waiting";
  result: unknown;
  sender: string | null;
}

/** A wait for a signal or for children, or without either a sleep. */
export interface Wait {
  name: string;
  signal?: string;
  /** The names of the children, as a JSON array. */
  children?: string;
  timeoutMs?: number;
}

/** The message of a new child. */
export interface Spawn {
  topic: string;
  group: string;
  /** A JSON text. */
  payload: string;
}

interface GroupOptions {
  backoff_ms: number;
  dead_letter: unknown;
  max_deliveries: number | null;
}

const BACKOFF_MAX_SECONDS = 300;
/** The longest delay that a node accepts in a nack. */
const DELAY_MAX_SECONDS = 12 * 3600;

function delay(seconds: number): object {
  return { delay_ms: Math.round(Math.min(seconds, DELAY_MAX_SECONDS) * 1000) };
}

/** A worker's claim to a message. Its requests outlast outages: only the cluster ends a lease. */
export class Lease {
  readonly #end = new AbortController();
  /** Aborted once the work can no longer be committed. */
  readonly signal = this.#end.signal;
  readonly #interrupt = new AbortController();
  /** Aborted with `signal`, and before it if the message is cancelled or the run ends for a wait. */
  readonly interrupted = this.#interrupt.signal;
  /** The routes for the job, whose requests end with the signal. */
  readonly api: Api;
  /** True if the cluster has refused the lease. */
  isLost = false;
  /** True if a wait has let the message go. */
  isWaiting = false;
  /** True if the message is cancelled. The lease still lasts for a grace time. */
  isCancelled = false;
  /** True if the message returns to its group before a new step, once `isWorkerStopping`. */
  stopsBetweenSteps = false;
  isWorkerStopping = (): boolean => false;
  /** The errors that each attempt would get again. They reject the message. */
  readonly incurable = new WeakSet<object>();
  /** The errors of children and their limits. They reject it also in a group that keeps others. */
  readonly rejecting = new WeakSet<object>();
  /** The seconds before the next attempt, by the errors that ask for them. */
  readonly delays = new WeakMap<object, number>();
  /** The errors with which the cluster has refused the commit of a step. */
  readonly refusedSteps = new WeakSet<object>();
  /** Tells the worker that a part of the job has failed, although the job goes on. */
  report: (part: string, error: unknown) => void = () => undefined;
  /** True once this run has committed a step. */
  hasStoredStep = false;
  /** The span of the run, once it has begun. */
  span = WorkSpan.NONE;
  readonly #brief: RequestOptions;
  /** The extensions since the last failure of one. */
  #extensions = 0;
  /** The routes for commits and waits, which can end the lease, so the signal must not end them. */
  readonly #committing: Api;

  private constructor(
    private readonly claims: Claims,
    readonly id: string,
    readonly message: Message,
    /** The columns that the row had when it was written, if the worker may read its table. */
    readonly columns: Column[] | undefined,
  ) {
    this.#committing = claims.api.with({ successes: () => this.#extensions });
    this.api = this.#committing.with({ signal: this.signal });
    // A request that is stuck must not use up the lease, so leave time for another attempt.
    const timeoutSeconds = Math.min(Math.max(claims.leaseSeconds / 6, 1), 10);
    this.#brief = { timeoutSeconds, repeat: "evenIfLate" };
  }

  /** Returns the lease in a response, if it has a message. */
  static of(claims: Claims, delivery: Delivery | undefined): Lease | undefined {
    const message = delivery?.messages[0];
    if (!message) return undefined;
    const columns = message.schema === undefined ? undefined : delivery.schemas?.[message.schema];
    return new Lease(claims, delivery.lease_id, message, columns);
  }

  /** The fields that name this lease in a request. */
  get fence(): object {
    return { topic_id: this.message.topic_id, group_id: this.claims.group, lease_id: this.id };
  }

  /** Starts the span of the run. The caller must end it. */
  beginSpan(): WorkSpan {
    return (this.span = WorkSpan.ofJob(this.message, this.claims.group, this.claims.workerName));
  }

  /** Returns true if an error that ends a handler or a step is a failure, as a wait is not. */
  isFailure(error: unknown): boolean {
    return !(this.isWaiting || this.isCancelled || isA(error, RetryLater));
  }

  /** Cancels the work on the message. */
  cancel(reason: unknown): void {
    expectRejection(reason);
    this.#end.abort(reason);
    this.#interrupt.abort(reason);
  }

  /** Tells the handler to end, although the lease lasts. */
  interrupt(reason: Error): void {
    this.#interrupt.abort(reason);
  }

  /** Tells the handler that its message is cancelled, and gives the lease up after this time. */
  beginGrace(seconds: number): void {
    if (this.interrupted.aborted) return;
    const reason = new Cancelled("the message is cancelled");
    const stopTimer = after(seconds, () => this.#lose(reason));
    onAbort(this.signal, stopTimer);
    this.isCancelled = true;
    expectRejection(reason);
    this.#interrupt.abort(reason);
  }

  /** Cancels the work, because the message is committed, returned or lost. */
  end(cause?: unknown): void {
    this.cancel(new LeaseLost("the worker no longer holds the message", "LEASE_LOST", { cause }));
  }

  /** Extends the lease until it is ended or lost. */
  async keep(): Promise<void> {
    const seconds = this.claims.leaseSeconds;
    const api = this.api.with({ onFailure: () => (this.#extensions = 0) });
    try {
      for (let extendedAt = now(); ;) {
        await pause(extendedAt + seconds / 3 - now(), this.signal);
        extendedAt = now();
        await this.#post(api, "extend", { lease_seconds: seconds });
        this.#extensions += 1;
      }
    } catch (error) {
      if (!this.signal.aborted) this.#lose(error);
    }
  }

  /** Commits a statement that may be repeated, if the lease still lasts. */
  async write(write: Statement, traceparent: string | undefined): Promise<void> {
    const options = { ...this.#brief, traceparent };
    await this.#noticingLoss(this.api.sql([this.#own("FENCE"), write], options));
  }

  /** Adds rows to tables in memory. Each write has its own fence, and may be repeated. */
  append<T>(writes: object[]): Promise<T> {
    return this.api.json<T>({ ...this.#brief, path: "/v1/api/tables/append", body: { writes } });
  }

  /** Cancels the work if an error says that the lease is lost. */
  noticeLoss(error: unknown): void {
    if (error instanceof LeaseLost && !this.signal.aborted) this.#lose(error);
  }

  /**
   * Commits the writes together with the acknowledgement. With `wantsNext`, the same commit leases
   * the next message, if one is ready and the writes fit into one request.
   */
  commit(writes: Writes, wantsNext: boolean): Promise<Lease | undefined> {
    const { result } = writes;
    const ack = result === undefined ? this.#own("ACK") : this.#own("ACK", " RESULT $2", [result]);
    return this.#commit(writes, ack, wantsNext, this.span);
  }

  /** Commits the writes together with a step, whose result is a JSON text. */
  async storeStep(name: string, result: string, writes: Writes, span: WorkSpan): Promise<void> {
    const step = writes.note
      ? this.#own("STEP", " NAME $2 RESULT $3 NOTE $4", [name, result, writes.note])
      : this.#own("STEP", " NAME $2 RESULT $3", [name, result]);
    await this.#commit(writes, step, false, span).catch((error: unknown) => {
      if (error instanceof DuetError) this.refusedSteps.add(error);
      throw error;
    });
  }

  /** Commits a step that appends a child. */
  async spawn(name: string, { topic, group, payload }: Spawn, span: WorkSpan): Promise<void> {
    const rest = ` NAME $2 INTO ${qualified(topic)} GROUP ${literal(group)} PAYLOAD $3`;
    await this.#commit(new Writes(), this.#own("SPAWN", rest, [name, payload]), false, span);
  }

  /** Returns the stored steps and waits of the message. */
  steps(): Promise<Step[]> {
    return this.#records(this.api, this.#own("SHOW STEPS"));
  }

  /** Returns the record of the wait that was over first. If none is, it ends the run and throws. */
  async wait(waits: Wait[]): Promise<Step> {
    const params: unknown[] = [];
    const bind = (value: unknown): string => `$${params.push(value) + 1}`;
    const clauses = waits.map(({ name, signal, children, timeoutMs }) => {
      const options = { signal, children, timeout_ms: timeoutMs };
      const given = Object.entries(options).filter(([, v]) => v != null);
      return ` NAME ${bind(name)} WITH (${given.map(([k, v]) => `${k} = ${bind(v)}`).join(", ")})`;
    });
    const wait = this.#own("WAIT", clauses.join(), params);
    let failures = 0;
    try {
      const api = this.#committing.with({ onFailure: () => (failures += 1) });
      const [step] = (await this.#records(api, wait)) as [Step];
      if (step.state !== "waiting") return step;
    } catch (error) {
      // If the request was repeated, an attempt without a response may have let the message go.
      if (!(error instanceof LeaseLost && failures > 1)) throw error;
    }
    const message = `the job waits at "${waits[0]?.name}", and its handler runs again afterwards`;
    const reason = new LeaseLost(message, "LEASE_LOST");
    this.isWaiting = true;
    this.cancel(reason);
    throw reason;
  }

  /** Returns the message to its group. */
  async release(reason: unknown): Promise<void> {
    const nack = (fields: object): Promise<void> =>
      this.#post(this.claims.api.with({ headers: once() }), "nack", fields);
    if (isA(reason, RetryLater)) return nack({ ...delay(reason.seconds), count_attempt: false });
    const fields = (await this.#rejects(reason)) ? { reject: true } : await this.#backoff(reason);
    try {
      await nack({ ...fields, error: describe(reason) });
    } catch (error) {
      if (!(error instanceof DuetError) || error instanceof LeaseLost) throw error;
      await nack({ ...fields, error: `the text of the error was refused: ${describe(error)}` });
    }
  }

  /** Returns true if the group gives the message up when its handler throws this. */
  async isLastFailure(reason: unknown): Promise<boolean> {
    if (this.signal.aborted || !this.isFailure(reason)) return false;
    if (await this.#rejects(reason)) return true;
    return this.message.deliveries >= ((await this.#groupOptions())?.max_deliveries || Infinity);
  }

  async #rejects(reason: unknown): Promise<boolean> {
    if (isA(reason, ChildFailed) || this.rejecting.has(reason as object)) return true;
    if (!this.incurable.has(reason as object)) return isA(reason, Reject);
    // Any other group keeps the message until the code is repaired, and a reject would drop it.
    const options = await this.#groupOptions();
    return Boolean(options?.dead_letter || options?.max_deliveries);
  }

  async #commit(
    writes: Writes,
    last: Statement,
    wantsNext: boolean,
    { traceparent }: WorkSpan,
  ): Promise<Lease | undefined> {
    const [claims, api] = [this.claims, this.#committing.with({ traceparent })];
    const statements = writes.finish(last);
    if (statements && wantsNext) {
      const taking = claims.commitAndTake(api, statements, this.signal);
      return Lease.of(claims, await this.#noticingLoss(taking));
    }
    await this.#noticingLoss(
      statements
        ? claims.commits.send(api.commitOf(statements), this.signal)
        : writes.transact(api, this.signal),
    );
    return undefined;
  }

  /** Runs a statement that may be repeated, and returns its rows. */
  async #records(api: Api, request: Statement): Promise<Step[]> {
    const [body] = await this.#noticingLoss(api.sql(request, { repeat: "evenIfLate" }));
    return api.result<Step>(body).rows;
  }

  /** Returns the delay of an error, or else one for a group without a backoff or a limit. */
  async #backoff(reason: unknown): Promise<object> {
    const seconds = this.delays.get(reason as object);
    if (seconds !== undefined) return delay(seconds);
    const options = await this.#groupOptions();
    if (options?.backoff_ms || options?.max_deliveries) return {};
    return delay(Math.min(2 ** (this.message.deliveries - 1), BACKOFF_MAX_SECONDS));
  }

  async #groupOptions(): Promise<GroupOptions | null | undefined> {
    const { api, group } = this.claims;
    const sql = `SELECT options::jsonb AS options FROM system.consumer_groups
                 WHERE topic_id = $1 AND group_id = $2 LIMIT 1`;
    const asking = api.sql(statement(sql, [this.message.topic_id, group]));
    const [body] = await asking.catch(() => []);
    return api.result<{ options: GroupOptions | null }>(body).rows[0]?.options;
  }

  async #noticingLoss<T>(request: Promise<T>): Promise<T> {
    try {
      return await request;
    } catch (error) {
      this.noticeLoss(error);
      throw error;
    }
  }

  #lose(cause: unknown): void {
    this.isLost = true;
    this.end(cause);
  }

  #own(verb: string, rest = "", params: unknown[] = []): Statement {
    const [topic, group] = [qualified(this.message.topic_id), literal(this.claims.group)];
    return statement(`${verb} ${topic} GROUP ${group} LEASE $1${rest}`, [this.id, ...params]);
  }

  async #post(api: Api, route: string, fields: object): Promise<void> {
    const body = { ...this.fence, ...fields };
    await api.json({ ...this.#brief, path: `/v1/api/topics/${route}`, body });
  }
}
