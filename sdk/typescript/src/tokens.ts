// Writes the tokens of an answer to a table while the model produces them.

import type { DuetError } from "./errors.js";
import type { Lease } from "./lease.js";
import { LineWriter } from "./lines.js";
import { interrupted, isChunk, type ChatMessage, type Part } from "./parts.js";
import { PAUSE_SECONDS, type Sender } from "./sender.js";
import { identifier, qualified, statement } from "./sql.js";
import type { Start } from "./transcript.js";
import { encode, type Row } from "./values.js";
import { abortable, now, pause } from "./waiting.js";

/** The most characters in a cell, which is far below the limit of a row. */
const ROW_CHARACTERS = 100_000;
/** The most bytes that a character takes in JSON. */
const CHARACTER_BYTES = 6;
/** After so many transient errors in a row, an answer uses SQL, whose retries have a backoff. */
const FAILURES_MAX = 3;
/** Behind a load balancer, each response can come from another node. An answer must still end. */
const REWINDS_MAX = 3;

/** Where the tokens of an answer go. */
export interface Target extends Start {
  table: string;
  user: string | undefined;
  question: unknown;
  /** The values of further columns. */
  columns: Row;
  /** The next `n` of the job, for ordinary tables, whose key need not include the question. */
  jobNumbers: { next: number };
  /** Throws once the handler has ended. */
  checkRunning: () => void;
  /** The span for the commits of an ordinary table. */
  traceparent: string | undefined;
}

interface Piece {
  n: number;
  text: string;
  /** The cell of the column `chunks`, if the answer has it. */
  chunks: string[];
  /** The row as a request has it, and at least its size there. */
  cells: unknown[];
  bytes: number;
}

/** The rows of one call of `job.stream`. They are kept, because a node may lose them. */
export class Answer {
  /** The fields of a write other than its rows, and at least their size in a request. */
  readonly head: { columns: string[] };
  readonly headBytes: number;
  /** The number of first rows that the current node has accepted. */
  sent = 0;
  readonly #rows: Piece[] = [];
  /** The cells of the question and the further columns, and at least the size of an empty row. */
  readonly #cells: unknown[];
  readonly #rowBytes: number;
  /** The text of the source so far. */
  whole = "";
  /** The text that is in no row yet. */
  #text: string;
  /** Set if the source has chunks of the AI SDK instead of strings. */
  #lines: LineWriter | undefined;
  #isComplete = false;
  #mostSent = 0;
  /** The rewinds since `#mostSent` has grown. */
  #rewinds = 0;
  #failures = 0;
  #usesSql = false;
  #isOrdinary = false;
  #isWriting = false;
  #nextWriteAt = 0;
  readonly #failure = new AbortController();
  #onSent = (): void => undefined;

  constructor(
    readonly lease: Lease,
    private readonly sender: Sender,
    private readonly target: Target,
  ) {
    const { table, user, question, columns } = target;
    const names = ["question", "attempt", "n", "text", ...Object.keys(columns)];
    const head = { table, user, fence: lease.fence, columns: names };
    this.head = head;
    this.#text = target.repeated ?? "";
    this.headBytes = jsonBytes({ ...head, rows: [] }) + jsonBytes("chunks");
    this.#cells = [question, ...Object.values(columns)].map((value) => encode(value)[0]);
    this.#rowBytes = jsonBytes([...this.#cells, target.attempt, Number.MAX_SAFE_INTEGER, "", ""]);
    sender.add(this);
  }

  /**
   * Returns the whole text or message, once a node has accepted its last row. The first token
   * decides which, unless `continued` has the field `message`.
   */
  async stream(
    tokens: AsyncIterable<unknown>,
    continued: { message?: ChatMessage | null },
  ): Promise<string | ChatMessage> {
    const [lost, failed] = [this.lease.signal, this.#failure.signal];
    if ("message" in continued) this.#useChunks(continued.message ?? undefined);
    const read = async (): Promise<void> => {
      for await (const token of tokens) {
        lost.throwIfAborted();
        failed.throwIfAborted();
        if (!this.#lines && this.whole === "" && isChunk(token)) this.#useChunks();
        const text = this.#textOf(token);
        this.whole += text;
        this.#text += text;
        this.#wake();
      }
      this.#isComplete = true;
      if (!this.hasUnsent) return;
      await new Promise<void>((resolve) => {
        this.#onSent = resolve;
        this.#wake();
      });
    };
    await abortable(abortable(read(), failed), lost);
    if (!this.#lines) return this.whole.toWellFormed();
    return this.lease.interrupted.aborted ? interrupted(this.#lines.message) : this.#lines.message;
  }

  get hasUnsent(): boolean {
    const hasText = this.#nextText() !== "" || this.#lines?.isEmpty === false;
    return this.sent < this.#rows.length || hasText || this.#mustReplace;
  }

  /** The first row of another attempt replaces what readers show, even if it is empty. */
  get #mustReplace(): boolean {
    return this.target.repeated !== undefined && this.#rows.length === 0;
  }

  /** Returns the rows from `sent` on, if the sender is to send them. */
  waiting(): Piece[] {
    if (this.#usesSql || !this.#goesOn()) return [];
    this.#cut();
    return this.#rows.slice(this.sent);
  }

  /** Notes that a node has accepted the rows at these positions. */
  accept(from: number, to: number): void {
    this.#failures = 0;
    if (to > this.#mostSent) [this.#mostSent, this.#rewinds] = [to, 0];
    if (from === this.sent) this.sent = to;
    if (!this.hasUnsent) this.#onSent();
  }

  /** Handles the error of a write, which is undefined if it cannot be read. */
  refuse(error: DuetError | undefined): void {
    // A repeated row can arrive after the acknowledgement, which has ended the lease.
    if (!this.#goesOn()) return;
    if (error && !error.retryable && !error.maybeApplied) {
      this.#failure.abort(error);
      this.lease.noticeLoss(error);
    } else if ((this.#failures += 1) >= FAILURES_MAX) {
      this.useSql(false);
    }
  }

  /** Starts again at the first row. Returns true if there is anything to repeat. */
  rewind(): boolean {
    if (this.#usesSql || this.sent === 0 || this.#rewinds >= REWINDS_MAX) return false;
    [this.sent, this.#rewinds] = [0, this.#rewinds + 1];
    return true;
  }

  /** Writes all rows with FENCE and INSERT from now on, which any table accepts. */
  useSql(isOrdinary: boolean): void {
    this.#isOrdinary = isOrdinary && this.#mostSent === 0;
    [this.#usesSql, this.sent] = [true, 0];
    this.#wake();
  }

  #useChunks(message?: ChatMessage): void {
    this.#lines = new LineWriter(message);
    this.head.columns.push("chunks");
  }

  /** Returns the text that a token adds. */
  #textOf(token: unknown): string {
    const isTyped = typeof (token as Part | undefined)?.type === "string";
    if (this.#lines && isTyped) return this.#lines.add(token as Part);
    if (!this.#lines && typeof token === "string") return token;
    throw new TypeError("a token must be a string, unless all are chunks of the AI SDK");
  }

  #wake(): void {
    if (!this.#usesSql) this.sender.wake(this);
    else if (!this.#isWriting) this.#insert().catch((error: unknown) => this.#failure.abort(error));
  }

  /** Keeps one INSERT in flight. Each is a commit, so it lets some tokens gather. */
  async #insert(): Promise<void> {
    this.#isWriting = true;
    const { lease, target } = this;
    const names = this.head.columns;
    const sql = `INSERT INTO ${qualified(target.table)} (${names.map(identifier).join(", ")})
                 VALUES (${names.map((_, at) => `$${at + 1}`).join(", ")}) ON CONFLICT DO NOTHING`;
    while (this.hasUnsent) {
      if (this.sent === this.#rows.length) {
        if (now() < this.#nextWriteAt) await pause(this.#nextWriteAt - now(), lease.signal);
        this.#cut();
      }
      target.checkRunning();
      this.#nextWriteAt = now() + PAUSE_SECONDS;
      const { n: own, text, chunks } = this.#rows[this.sent] as Piece;
      const n = this.#isOrdinary ? target.jobNumbers.next++ : own;
      const params = [target.question, target.attempt, n, text, ...Object.values(target.columns)];
      await lease.write(statement(sql, [...params, ...chunks], target.user), target.traceparent);
      this.sent += 1;
    }
    this.#isWriting = false;
    this.#onSent();
  }

  /** Returns false if the answer has failed, which it does once its handler has ended. */
  #goesOn(): boolean {
    try {
      this.target.checkRunning();
    } catch (error) {
      this.#failure.abort(error);
    }
    return !this.#failure.signal.aborted;
  }

  /** Returns the text of the next row. */
  #nextText(): string {
    const isLast = this.#isComplete && this.#text.length <= ROW_CHARACTERS;
    return isLast ? this.#text : firstCell(this.#text);
  }

  /** Turns the text and the chunks so far into rows, which never change afterwards. */
  #cut(): void {
    const [question, ...further] = this.#cells;
    let lines = this.#lines?.take() ?? "";
    for (let next = this.#nextText(); next || lines || this.#mustReplace; next = this.#nextText()) {
      const cell = firstCell(lines);
      lines = lines.slice(cell.length);
      this.#text = this.#text.slice(next.length);
      const [n, text] = [this.target.numbers.next++, next.toWellFormed()];
      const chunks = this.#lines ? [cell] : [];
      const cells = [question, this.target.attempt, n, text, ...further, ...chunks];
      const bytes = this.#rowBytes + (text.length + cell.length) * CHARACTER_BYTES;
      this.#rows.push({ n, text, chunks, cells, bytes });
    }
  }
}

/** Returns the start of a text. It never ends within a character, whose half is no valid text. */
function firstCell(text: string): string {
  return text.slice(0, ROW_CHARACTERS).replace(/[\ud800-\udbff]$/, "");
}

/** Returns the size of a value in a JSON array. */
function jsonBytes(value: unknown): number {
  return new TextEncoder().encode(JSON.stringify(value)).length + 1;
}
