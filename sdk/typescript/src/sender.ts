// Sends the tokens of all answers of a worker together.

import { DuetError, fromBody } from "./errors.js";
import { withSpan } from "./telemetry.js";
import type { Answer } from "./tokens.js";
import { now, onAbort, pause } from "./waiting.js";

/** The time in which tokens gather between two requests. */
export const PAUSE_SECONDS = 0.04;
/** The size of a request, which is far below the limits of a node. One row can be larger. */
const [WRITES_MAX, ROWS_MAX, BYTES_MAX] = [500, 2000, 2 ** 20];

/** The rows of one answer in a request. `from` is the position of the first in that answer. */
interface Part {
  answer: Answer;
  from: number;
  rows: unknown[][];
}

interface Appended {
  /** Differs between nodes, and after a restart. */
  epoch: string;
  /** The epochs of the other nodes whose rows this one is getting. */
  linked?: string[];
  failed?: { write: number; error: object }[];
  /** The writes that were not done, because their table is not in memory. */
  durable?: number[];
}

/** Keeps one request in flight, and puts the tokens that arrive meanwhile into the next. */
export class Sender {
  /** The answers whose leases last. */
  readonly #answers = new Set<Answer>();
  /** The answers that may have something to send, in the order in which they get room. */
  readonly #due = new Set<Answer>();
  /** The processes that have accepted rows since the answers were last repeated. */
  readonly #epochs = new Set<string>();
  #isSending = false;
  #nextAt = 0;

  add(answer: Answer): void {
    this.#answers.add(answer);
    onAbort(answer.lease.signal, () => this.#answers.delete(answer));
  }

  /** Includes an answer in the next request. */
  wake(answer: Answer): void {
    this.#due.add(answer);
    // The requests serve all jobs, so they must not join the trace of this one.
    if (!this.#isSending) void withSpan(undefined, () => this.#drain());
  }

  async #drain(): Promise<void> {
    this.#isSending = true;
    while (this.#due.size > 0) {
      if (now() < this.#nextAt) await pause(this.#nextAt - now());
      const [parts, isFull] = this.#gather();
      if (parts.length === 0) continue;
      this.#nextAt = isFull ? 0 : now() + PAUSE_SECONDS;
      await this.#send(parts);
      for (const { answer } of parts) if (answer.hasUnsent) this.#due.add(answer);
    }
    this.#isSending = false;
  }

  /** Returns the parts of the next request, and true if further rows have found no room. */
  #gather(): [Part[], boolean] {
    const parts: Part[] = [];
    let [count, bytes] = [0, 0];
    for (const answer of this.#due) {
      const part: Part = { answer, from: answer.sent, rows: [] };
      bytes += answer.headBytes;
      for (const row of answer.waiting()) {
        bytes += row.bytes;
        const isFirst = part.rows.length === 0;
        const isFull = count === ROWS_MAX || (isFirst && parts.length === WRITES_MAX);
        if (isFull || (bytes > BYTES_MAX && count > 0)) return [parts, true];
        if (isFirst) {
          parts.push(part);
          this.#due.delete(answer);
        }
        part.rows.push(row.cells);
        count += 1;
      }
      this.#due.delete(answer);
    }
    return [parts, false];
  }

  async #send(parts: Part[]): Promise<void> {
    // The request outlasts outages like the others of this lease, and ends with it.
    const { lease } = (parts[0] as Part).answer;
    const writes = parts.map(({ answer, rows }) => ({ ...answer.head, rows }));
    try {
      this.#settle(parts, await lease.append<Appended>(writes));
    } catch (error) {
      // A proxy may refuse the route. With SQL, any other error reaches the answers it concerns.
      const isRefused = error instanceof DuetError && !error.retryable && !error.maybeApplied;
      if (!lease.signal.aborted) for (const { answer } of parts) answer.useSql(isRefused);
    }
  }

  #settle(parts: Part[], { epoch, linked = [], failed = [], durable = [] }: Appended): void {
    if ([...this.#epochs].some((earlier) => earlier !== epoch && !linked.includes(earlier))) {
      // The earlier node may have stopped before the others had its rows.
      for (const answer of this.#answers) if (answer.rewind()) this.#due.add(answer);
      this.#epochs.clear();
    }
    this.#epochs.add(epoch);
    const errors = new Map(failed.map(({ write, error }) => [write, error]));
    parts.forEach(({ answer, from, rows }, at) => {
      const error = errors.get(at);
      if (error) answer.refuse(fromBody(JSON.stringify({ error })));
      else if (durable.includes(at)) answer.useSql(true);
      else answer.accept(from, from + rows.length);
    });
  }
}
