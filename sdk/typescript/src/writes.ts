// Collects the writes of a job, and commits those that do not fit into one request.

import type { Api } from "./api.js";
import { WriteConflict } from "./errors.js";
import { isOutage } from "./request.js";
import type { Statement } from "./sql.js";
import { transactOnce } from "./transaction.js";
import { backoff, pause } from "./waiting.js";

/** The statements of one request. A request with files has only one. */
interface Part {
  statements: Statement[];
  characters: number;
  sqlBytes: number;
  files?: Record<string, Blob>;
}

/** The most statements, and bytes of their SQL, that a node accepts in one request. */
const PART_STATEMENTS = 1000;
const PART_SQL_BYTES = 2 ** 20;
/** Far below the limits of a request, also if each character takes three bytes. */
const PART_CHARACTERS = 4 * 2 ** 20;
/** The runs of one transaction after which the attempt fails. An outage costs one or two. */
const RUNS_MAX = 30;
/** A node refuses a step with a longer note. */
export const NOTE_MAX_BYTES = 200;

/** The effects of one call of a handler, or of the function of a step. */
export class Writes {
  /** True once the call has returned. */
  isClosed = false;
  /** The JSON of the value that the handler of a child has returned. */
  result: string | undefined;
  /** The note that the history keeps for a step. */
  note = "";
  /** The sources of tokens that the job has streamed. */
  readonly streamed = new Set<unknown>();
  readonly #parts: Part[] = [];

  get isEmpty(): boolean {
    return this.#parts.length === 0 && this.streamed.size === 0;
  }

  add(statement: Statement, files: Record<string, Blob> = {}): void {
    const characters = JSON.stringify(statement).length;
    const sqlBytes = new TextEncoder().encode(statement.sql).length;
    const part = { statements: [statement], characters, sqlBytes };
    const last = this.#parts.at(-1);
    if (Object.keys(files).length > 0) {
      this.#parts.push({ ...part, files: { ...files } });
    } else if (
      last &&
      !last.files &&
      last.statements.length < PART_STATEMENTS &&
      last.sqlBytes + sqlBytes <= PART_SQL_BYTES &&
      last.characters + characters <= PART_CHARACTERS
    ) {
      last.statements.push(statement);
      last.characters += characters;
      last.sqlBytes += sqlBytes;
    } else {
      this.#parts.push(part);
    }
  }

  /** Returns the same statements, for a commit that may be repeated with another end. */
  copy(): Writes {
    const copy = new Writes();
    copy.note = this.note;
    for (const part of this.#parts) copy.#parts.push({ ...part, statements: [...part.statements] });
    return copy;
  }

  /** Adds the ACK, STEP or SPAWN. Returns the statements if one request can have them all. */
  finish(ack: Statement): Statement[] | undefined {
    this.add(ack);
    const [first, second] = this.#parts;
    if (!second) return first?.statements;
    // A node takes them only in the first 64 MiB of a transaction.
    const last = this.#parts.pop();
    if (last?.statements.pop() && last.statements.length > 0) this.#parts.push(last);
    this.#parts.unshift({ statements: [ack], characters: 0, sqlBytes: 0 });
    return undefined;
  }

  /** Commits the statements in an open transaction. The signal ends it only before its COMMIT. */
  async transact(api: Api, signal: AbortSignal): Promise<void> {
    // The time of the COMMIT grows with the size of the transaction.
    const timeoutSeconds = api.transport.defaults.timeoutSeconds + 4 * this.#parts.length;
    for (let runs = 1; ; runs += 1) {
      try {
        return await transactOnce(api.with({ timeoutSeconds }), async (send) => {
          for (const { statements, files } of this.#parts) {
            signal.throwIfAborted();
            const [first] = statements as [Statement];
            await send((inside) => (files ? inside.upload(first, files) : inside.sql(statements)));
          }
        });
      } catch (error) {
        // The ACK or STEP fails if an earlier run has committed, so another run is always safe.
        if (!(error instanceof WriteConflict || isOutage(error)) || runs >= RUNS_MAX) throw error;
        await pause(backoff(runs - 1), signal);
      }
    }
  }
}
