// What a handler gets: one message, and the means to answer it.

import { namesOf, type Child, type Parent } from "./children.js";
import type { Demand } from "./demand.js";
import { LeaseLost } from "./errors.js";
import { cut } from "./failure.js";
import type { DeadLetter, Lease } from "./lease.js";
import {
  ANY,
  AS_USER,
  checked,
  checkNoOptions,
  either,
  FILES,
  FLAG,
  NUMBER,
  RECORD,
  TEXT,
} from "./options.js";
import { approvals, type ChatMessage } from "./parts.js";
import { membersOf, type RaceMember, type Winner } from "./race.js";
import type { Sender } from "./sender.js";
import { readUntil, type Source } from "./source.js";
import { statement, type Params, type Result } from "./sql.js";
import { Steps, type Signal } from "./steps.js";
import { activeTraceparent } from "./telemetry.js";
import { Answer } from "./tokens.js";
import { Transcript, type Streaming } from "./transcript.js";
import { decodeRow, encode, type FileCell, type Row } from "./values.js";
import { NOTE_MAX_BYTES, type Writes } from "./writes.js";

export interface WriteOptions {
  /** The user whose rows it writes, see {@link QueryOptions.asUser}. */
  asUser?: boolean | string | undefined;
  /** The content of each `FILE('name')` in the statement. */
  files?: Record<string, Blob>;
}

export interface QueryOptions {
  /**
   * The user whose rows it reads: by default the message's, and with `false` the worker. Passing
   * `undefined` is an error, so that a message without a writer does not get the worker's rights.
   */
  asUser?: boolean | string | undefined;
}

export interface StreamOptions {
  /** The value of the column `question`, by default the column `id` of the message. */
  question?: unknown;
  /** The values of further columns, which are the same in each row. */
  columns?: Row;
  /** The user whose rows it writes, see {@link QueryOptions.asUser}. */
  asUser?: boolean | string | undefined;
}

export interface MessageOptions<M> extends StreamOptions {
  /** The message that the chunks continue, such as one with the responses to its approvals. */
  message?: M | null | undefined;
}

export interface WaitOptions {
  /** The time from the first call until `WaitTimeout`, at most 366 days. Default: no limit. */
  timeoutSeconds?: number;
}

const JOB_USER = either(FLAG, AS_USER);
const WRITE = /^\s*(insert|update|delete|merge|publish)\b/i;

/** A message that a handler is working on. */
export class Job<R = Row> {
  /** The owner of the row, or undefined for a SHARED table. */
  readonly user: string | undefined;
  /** The user who wrote the row of a SHARED table, or undefined for other messages. */
  readonly writer: string | undefined;
  readonly op: "insert" | "update" | "delete";
  readonly key: string | undefined;
  readonly partition: number;
  /** The position of the message in its partition. */
  readonly offset: number;
  /** The time at which the message was published, which is the same in each attempt. */
  readonly timestamp: Date;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The payload as plain JSON. */
  readonly payload: unknown;
  readonly deadLetter: DeadLetter | undefined;
  /** The job that has spawned this one, and gets the value that the handler returns. */
  readonly parent: Parent | undefined;
  /** The W3C header `traceparent` of the request that created the message, if it had one. */
  readonly traceparent: string | undefined;
  /**
   * Aborted at a cancel, a wait, a timeout, the loss of the lease, or the end of the grace time.
   * For `fetch`.
   */
  readonly signal: AbortSignal;
  readonly #lease: Lease;
  readonly #writes: Writes;
  readonly #sender: Sender;
  readonly #steps: Steps;
  /** The streams for each table and question. */
  readonly #transcripts = new Map<string, Transcript>();
  readonly #jobNumbers = { next: 0 };

  private constructor(
    /** The row with native values. For the payload `'diff'` it has `before` and `after`. */
    readonly row: R,
    /** The table of the row, or undefined for a published message. */
    readonly table: string | undefined,
    lease: Lease,
    writes: Writes,
    sender: Sender,
  ) {
    const { message } = lease;
    this.user = message.user;
    this.writer = message.writer;
    this.op = message.op.toLowerCase() as Job["op"];
    this.key = message.key;
    this.partition = message.partition_id;
    this.offset = message.offset;
    this.timestamp = new Date(message.timestamp_ms);
    this.attempt = message.deliveries;
    this.payload = message.payload;
    this.deadLetter = message.dead_letter;
    if (message.parent) {
      const { partition_id: partition, ...rest } = message.parent;
      this.parent = { ...rest, partition };
    }
    this.traceparent = message.traceparent ?? undefined;
    this.signal = lease.interrupted;
    this.#lease = lease;
    this.#writes = writes;
    this.#sender = sender;
    this.#steps = new Steps(lease, () => this.#checkRunning());
  }

  /**
   * True once `signal` is aborted. After `db.cancel`, the job can still write, and commits if its
   * handler returns within 10 s.
   */
  get cancelled(): boolean {
    return this.signal.aborted;
  }

  /** Converts the cells of a message by the types that its row had when it was written. */
  static decode<R>(lease: Lease, writes: Writes, sender: Sender): Job<R> {
    const { payload } = lease.message;
    const fields = (typeof payload === "object" && !Array.isArray(payload) && payload) || {};
    const { _table: table, _deleted: deleted, ...cells } = fields as Row;
    // The payload of a child is no row, even if its parent has passed its own payload on.
    if (typeof table !== "string" || lease.message.parent) {
      return new Job(fields as R, undefined, lease, writes, sender);
    }
    const isDiff = deleted === undefined && "before" in cells && "after" in cells;
    const columns = lease.api.decoders(lease.columns ?? [], true);
    const side = (row: unknown): Row | null => (row ? decodeRow(row as Row, columns) : null);
    const row = isDiff ? { before: side(cells.before), after: side(cells.after) } : side(cells);
    return new Job(row as R, table, lease, writes, sender);
  }

  /** Returns the parts of a job that only this package uses. */
  static internals<R>(job: Job<R>): { lease: Lease; steps: Steps } {
    return { lease: job.#lease, steps: job.#steps };
  }

  /** Calls a handler with its job. */
  static run<R>(job: Job<R>, handler: (job: Job<R>) => unknown): Promise<unknown> {
    return job.#steps.runHandler(() => handler(job));
  }

  /**
   * Adds a statement to the transaction that acknowledges the message. It runs as the message's
   * user, or as the worker if there is none. In a SHARED table, that user's grants and policies
   * apply. With `asUser: false` it runs as the worker. Inside a step, it commits with that step
   * instead. Throws once the handler has returned.
   */
  write(sql: string, params?: Params, options: WriteOptions = {}): void {
    const { asUser, files } = checked(options, { asUser: JOB_USER, files: FILES });
    this.#checkRunning();
    const writes = this.#steps.currentWrites() ?? this.#writes;
    writes.add(statement(sql, params, this.#userFor(asUser)), files);
  }

  /**
   * Calls `work`, and commits its result together with the writes that it makes. Later runs of the
   * handler get that result without a call. It is always read back from JSON, so a `Date` or a
   * `bigint` becomes a string, and `undefined` becomes `null`. Getters become fields. A repeated
   * name is numbered.
   */
  step<T>(name: string, work: () => T, ...none: never[]): Promise<Awaited<T>> {
    return this.#steps.watched(async (): Promise<Awaited<T>> => {
      checkNoOptions(none);
      if (typeof name !== "string") throw new TypeError("the name of a step must be a string");
      if (typeof work !== "function")
        throw new TypeError("a step needs a function, which it calls");
      return (await this.#steps.step(name, work)) as Awaited<T>;
    });
  }

  /**
   * Sets the note of the step from whose function it is called. The history keeps its first 200
   * bytes, and the console shows them to operators.
   */
  note(text: string): void {
    if (typeof text !== "string") throw new TypeError("a note must be a string");
    this.#checkRunning();
    const writes = this.#steps.currentStep()?.writes;
    if (!writes) throw new TypeError("a note belongs to a step; call job.note in its function");
    writes.note = cut(text, NOTE_MAX_BYTES);
  }

  /**
   * Returns the value of a signal. If none has arrived, this ends the handler and discards its
   * writes outside of steps. It runs again from the top after the signal, or after the timeout, at
   * which this throws `WaitTimeout`.
   */
  waitFor<T = unknown>(name: string, options: WaitOptions = {}): Promise<T> {
    return this.#steps.watched(
      async (demand) => (await this.#wait<T>(name, options, demand)).value,
    );
  }

  /** Works like `waitFor`, and also returns the sender. */
  waitForSignal<T = unknown>(name: string, options: WaitOptions = {}): Promise<Signal<T>> {
    return this.#steps.watched((demand) => this.#wait<T>(name, options, demand));
  }

  /** Ends the handler as `waitFor` does. It runs again after this time, at most 366 days. */
  sleep(seconds: number, ...none: never[]): Promise<void> {
    return this.#steps.watched(async (demand) => {
      checkNoOptions(none);
      if (!Number.isFinite(seconds)) throw new TypeError("the seconds must be a finite number");
      await this.#steps.sleep(seconds, demand);
    });
  }

  /**
   * Appends a message for a group once, as a step. This child has the job's user and trace,
   * and no key. A cancel of the job also cancels it.
   */
  spawn(
    name: string,
    topic: string,
    group: string,
    payload: unknown,
    ...none: never[]
  ): Promise<Child> {
    return this.#steps.watched(async () => {
      checkNoOptions(none);
      if (![name, topic, group].every(TEXT.test)) {
        throw new TypeError("the name, the topic and the group of a child must be strings");
      }
      return await this.#steps.spawn(name, this.#lease.api.name(topic), group, payload);
    });
  }

  /**
   * Returns the results of children in this order, and waits for them as `waitFor` does. Throws
   * `ChildFailed` as soon as one has ended without a result. The others go on.
   */
  join<T = unknown>(children: readonly Child[], options: WaitOptions = {}): Promise<T[]> {
    return this.#steps.watched(async (demand) => {
      const { timeoutSeconds = Infinity } = checked(options, { timeoutSeconds: NUMBER });
      return (await this.#steps.join(namesOf(children), timeoutSeconds, demand)) as T[];
    });
  }

  /**
   * Waits as `waitFor` does for the first of several signals, times or lists of children, and
   * returns that member's name and value. Later runs get the same winner, and the losers use no
   * signal. Throws `ChildFailed` if children win because one has ended without a result.
   */
  race<M extends Record<string, RaceMember>>(
    name: string,
    members: M,
    ...none: never[]
  ): Promise<Winner<M>> {
    return this.#steps.watched(async (demand) => {
      checkNoOptions(none);
      if (typeof name !== "string") throw new TypeError("the name of a race must be a string");
      return (await this.#steps.race(name, membersOf(members), demand)) as Winner<M>;
    });
  }

  /** Runs a query now, as the message's user or `asUser`. It does not see the job's writes. */
  async query<Q = Row>(
    sql: string,
    params?: Params,
    options: QueryOptions = {},
  ): Promise<Result<Q>> {
    const { asUser } = checked(options, { asUser: JOB_USER });
    if (WRITE.test(sql)) {
      throw new TypeError("use job.write, so that the write commits with the acknowledgement");
    }
    const api = this.#lease.api.traced();
    const reading = api.sql(statement(sql, params, this.#userFor(asUser)));
    return api.result((await this.#steps.during(reading)).at(-1));
  }

  /** Returns the content of a file of the message's user, by default in its table. */
  async download(file: FileCell, table = this.table, ...none: never[]): Promise<Blob> {
    checkNoOptions(none);
    if (!table) throw new TypeError("the message has no table; pass the table of the file");
    if (typeof table !== "string") throw new TypeError("the table must be a string");
    return this.#steps.during(this.#lease.api.traced().download(table, file, this.user));
  }

  /**
   * Appends tokens to the table `into` as they arrive, and returns the whole text. If the message
   * has no user, the worker writes them, unless `asUser` names another user. At a cancel, it stops
   * reading and returns the text so far.
   */
  stream(tokens: Source<string>, into: string, options?: StreamOptions): Promise<string>;
  /**
   * Streams the chunks of the AI SDK's `toUIMessageStream`, and returns the whole message. The table
   * needs the column `chunks`. Pass `message`, even as `undefined`, to get a message also if the
   * source ends or is cancelled before its first chunk. Otherwise that gives `""`.
   */
  stream<M extends ChatMessage = ChatMessage>(
    chunks: Source<{ type: string }>,
    into: string,
    options?: MessageOptions<M>,
  ): Promise<M>;
  async stream(
    tokens: Source<unknown>,
    into: string,
    options: MessageOptions<ChatMessage> = {},
  ): Promise<string | ChatMessage> {
    const kinds = { question: ANY, columns: RECORD, asUser: JOB_USER, message: RECORD };
    const { columns = {}, asUser } = checked(options, kinds);
    const { question = (this.row as Row).id } = options;
    if (typeof into !== "string") throw new TypeError("the table must be a string");
    this.#checkRunning();
    this.#writes.streamed.add(tokens);
    if (question == null) throw new TypeError("the message has no column `id`; pass `question`");
    const [table, user] = [this.#lease.api.name(into), this.#userFor(asUser)];
    const key = JSON.stringify([table, String(encode(question)[0])]);
    const transcript = this.#transcripts.get(key) ?? new Transcript(this.#lease.id);
    this.#transcripts.set(key, transcript);
    let hasFailed = false;
    const step = this.#steps.currentStep();
    const streaming: Streaming = { isVoid: () => hasFailed || step?.hasFailed === true };
    const checkRunning = (): void => this.#checkRunning();
    const numbering = { ...transcript.add(streaming), jobNumbers: this.#jobNumbers };
    const target = { table, user, question, columns: { ...columns }, ...numbering, checkRunning };
    const traceparent = activeTraceparent() ?? this.#lease.span.traceparent;
    try {
      const answer = new Answer(this.#lease, this.#sender, { ...target, traceparent });
      const result = await this.#steps.during(
        answer.stream(readUntil(tokens, this.signal), options),
      );
      streaming.text = answer.whole;
      if (typeof result === "string" || this.user !== undefined) return result;
      // A page must not take a job that its user cannot reach for one that has ended.
      const waits = approvals(result, "approval-requested").length > 0;
      return waits
        ? { ...result, shared: true, ...(this.writer && { askedBy: this.writer }) }
        : result;
    } catch (error) {
      hasFailed = true;
      throw error;
    }
  }

  async #wait<T>(name: string, options: WaitOptions, demand: Demand): Promise<Signal<T>> {
    const { timeoutSeconds = Infinity } = checked(options, { timeoutSeconds: NUMBER });
    if (typeof name !== "string") throw new TypeError("the name of a signal must be a string");
    return (await this.#steps.waitFor(name, timeoutSeconds, demand)) as Signal<T>;
  }

  #userFor(asUser: boolean | string = true): string | undefined {
    return asUser === true ? this.user : asUser || undefined;
  }

  #checkRunning(): void {
    if (this.#writes.isClosed) {
      const message =
        "the handler has returned, so this write is not committed; await the work in the handler";
      throw new LeaseLost(message, "LEASE_LOST");
    }
    this.#lease.signal.throwIfAborted();
    this.#steps.checkNotEnding();
  }
}
