// What a handler gets: one message, and the means to answer it.

import type { DeadLetter, Lease } from "./lease.js";
import { qualified, result, statement, type Params, type Result, type Statement } from "./sql.js";
import { streamTokens } from "./tokens.js";
import { decodeRow, type FileCell, type Row } from "./values.js";

const WRITE = /^\s*(insert|update|delete|merge|publish)\b/i;

/** A message that a handler is working on. */
export class Job<R = Row> {
  /** The owner of the row, or undefined for a SHARED table. */
  readonly user: string | undefined;
  readonly op: "insert" | "update" | "delete";
  readonly key: string | undefined;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The payload as plain JSON. */
  readonly payload: unknown;
  readonly deadLetter: DeadLetter | undefined;
  /** Aborted when the lease is lost or the worker has run out of time. Pass it to `fetch`. */
  readonly signal: AbortSignal;
  readonly #lease: Lease;
  readonly #writes: Statement[];
  #tokenRows = 0;

  private constructor(
    /** The row with native values. For the payload `'diff'` it has `before` and `after`. */
    readonly row: R,
    /** The table of the row, or undefined for a published message. */
    readonly table: string | undefined,
    lease: Lease,
    writes: Statement[],
  ) {
    const { message } = lease;
    this.user = message.user;
    this.op = message.op.toLowerCase() as Job["op"];
    this.key = message.key;
    this.attempt = message.deliveries;
    this.payload = message.payload;
    this.deadLetter = message.dead_letter;
    this.signal = lease.signal;
    this.#lease = lease;
    this.#writes = writes;
  }

  /** Converts the cells of a message by the types that its table has. */
  static async decode<R>(lease: Lease, writes: Statement[]): Promise<Job<R>> {
    const { payload } = lease.message;
    const fields = (typeof payload === "object" && !Array.isArray(payload) && payload) || {};
    const { _table: table, _deleted: deleted, ...cells } = fields as Row;
    if (typeof table !== "string") return new Job(fields as R, undefined, lease, writes);
    const isDiff = deleted === undefined && "before" in cells && "after" in cells;
    const names = Object.keys(isDiff ? (cells.after ?? cells.before ?? {}) : cells);
    const columns = await lease.api.payloadColumns(table, names);
    const side = (row: unknown): Row | null => (row ? decodeRow(row as Row, columns) : null);
    const row = isDiff ? { before: side(cells.before), after: side(cells.after) } : side(cells);
    return new Job(row as R, table, lease, writes);
  }

  /**
   * Adds a statement to the transaction that acknowledges the message. It runs as the message's
   * user. SHARED tables need `asUser: false`.
   */
  write(sql: string, params?: Params, { asUser = true }: { asUser?: boolean } = {}): void {
    this.signal.throwIfAborted();
    this.#writes.push(statement(sql, params, asUser ? this.user : undefined));
  }

  /** Runs a query now, as the message's user. It does not see the job's writes. */
  async query<Q = Row>(sql: string, params?: Params): Promise<Result<Q>> {
    if (WRITE.test(sql)) {
      throw new TypeError("use job.write, so that the write commits with the acknowledgement");
    }
    const options = { signal: this.signal };
    return result((await this.#lease.api.sql(statement(sql, params, this.user), options)).at(-1));
  }

  /** Returns the content of a file of the message's user, by default in its table. */
  async download(file: FileCell, table = this.table): Promise<Blob> {
    if (!table) throw new TypeError("the message has no table; pass the table of the file");
    return this.#lease.api.download(table, file, this.user, this.signal);
  }

  /**
   * Appends tokens to the table `into` as they arrive, and returns the whole text. Each row names
   * the `question`, by default the column `id` of the message.
   */
  async stream(
    tokens: AsyncIterable<string> | Iterable<string>,
    into: string,
    { question = (this.row as Row).id }: { question?: unknown } = {},
  ): Promise<string> {
    if (question == null) throw new TypeError("the message has no column `id`; pass `question`");
    const lease = this.#lease;
    const sql = `INSERT INTO ${qualified(lease.api.name(into))} (question, attempt, n, text)
                 VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`;
    const write = (text: string): Promise<void> =>
      lease.write(statement(sql, [question, lease.id, this.#tokenRows++, text], this.user));
    return streamTokens(tokens, write, this.signal);
  }
}
