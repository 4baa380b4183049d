// The row of an answer, which each step of its job replaces.

import { answerId } from "../chat/messages.js";
import { isFinal, type MessageRow } from "../chat/rows.js";
import { Job } from "../job.js";
import {
  abandoned,
  defined,
  EMPTY,
  textOf,
  type ChatMessage,
  type Part,
  type Usage,
} from "../parts.js";
import { identifier, qualified, statement } from "../sql.js";
import { json, type Row } from "../values.js";

/** The result of a step. It has only the changed parts, because all steps share a limit. */
export interface Change {
  /** The parts by their positions. */
  changed: Record<number, Part>;
  metadata?: unknown;
  /** That of the step's call of a model. */
  usage?: Usage;
  /** The users who have responded, by the ids of the approvals. */
  decidedBy?: Record<string, string>;
  /** True if the answer is final with this change. */
  isLast?: boolean;
  isStopped?: boolean;
}

/** Ends a job that no cancel has reached, but whose question is marked as stopped. */
export class Stopped extends Error {}

export class StoredAnswer {
  /** The message after the steps that have returned. */
  message: ChatMessage;
  isFinal = false;
  /** The values of further columns, which the tokens get too. */
  columns: Row = {};
  #wasStopped = false;
  readonly #table: string;

  constructor(
    private readonly job: Job<MessageRow>,
    table: string,
  ) {
    this.message = { ...EMPTY, id: answerId(job.row.id) };
    this.#table = qualified(table);
  }

  /** Returns false if the question is deleted, stopped or answered, as after a reset or redrive. */
  async isWanted(): Promise<boolean> {
    const { id } = this.job.row;
    const sql = `SELECT * FROM ${this.#table} WHERE id IN ($1, $2)`;
    const { rows } = await this.job.query<MessageRow>(sql, [id, `${id}-answer`]);
    const question = rows.find((row) => row.id === id);
    const answer = rows.find((row) => row.reply_to === id && !row.error);
    this.#wasStopped = question?.stopped === true;
    return question !== undefined && !(answer ? isFinal(answer) : question.stopped);
  }

  /** Returns true if the question is marked as stopped now. */
  async isStopped(): Promise<boolean> {
    const sql = `SELECT 1 FROM ${this.#table} WHERE id = $1 AND stopped`;
    return (await this.job.query(sql, [this.job.row.id])).rows.length > 0;
  }

  /** Returns the change that leads to a message. */
  changeTo({ parts, metadata }: ChatMessage): Change {
    const changed = [...parts.entries()].filter(
      ([at, part]) => json(part) !== json(this.message.parts[at]),
    );
    return { changed: Object.fromEntries(changed), metadata };
  }

  /** Runs a step, which commits the row with the change that `work` returns. */
  async step<C extends Change>(name: string, work: () => C | Promise<C>): Promise<C> {
    const store = async (): Promise<C> => {
      if (this.#wasStopped) throw new Stopped();
      const change = await work();
      this.#write(this.#after(change), change.isStopped === true);
      return change;
    };
    const change = (await Job.internals(this.job).steps.step(name, store, true)) as C;
    [this.message, this.isFinal] = [this.#after(change), change.isLast === true];
    return change;
  }

  /** Makes the answer final with the acknowledgement of a cancelled job. */
  stop(): void {
    this.#write({ ...abandoned(this.message), unfinished: undefined, shared: undefined }, true);
  }

  /** Stores an error with the acknowledgement of the job. */
  decline(text: string): void {
    this.job.write(...this.#error(text));
  }

  /** Stores an error at once. It is no step, so that the job can fail again after a redrive. */
  async fail(text: string): Promise<void> {
    const { lease } = Job.internals(this.job);
    const write = statement(...this.#error(text), this.job.user);
    await lease.write(write, lease.span.traceparent);
  }

  #error(text: string): [string, unknown[]] {
    const params = [this.job.row.id, text];
    const [names, values] = this.#further(params);
    const sql = `
      INSERT INTO ${this.#table} (id, chat_id, author, reply_to, body, error${names})
      SELECT id || '-answer', chat_id, 'agent', id, '', $2${values}
      FROM ${this.#table} WHERE id = $1
      ON CONFLICT (id) DO UPDATE SET error = excluded.error`;
    return [sql, params];
  }

  /** Appends the values of the further columns to `params`, and returns their two lists in SQL. */
  #further(params: unknown[]): [names: string, values: string] {
    const columns = Object.entries(this.columns);
    return [
      columns.map(([name]) => `, ${identifier(name)}`).join(""),
      columns.map(([, value]) => `, $${params.push(value)}`).join(""),
    ];
  }

  #after(change: Change): ChatMessage {
    const { changed, metadata = this.message.metadata, isLast, usage: added } = change;
    const parts = Object.assign([...this.message.parts], changed);
    const unfinished = isLast ? undefined : (this.message.unfinished ?? 0) + 1;
    const shared = !isLast && this.job.user === undefined ? true : undefined;
    const usage = added ? [...(this.message.usage ?? []), added] : this.message.usage;
    const deciders = { ...this.message.decidedBy, ...change.decidedBy };
    const decidedBy = Object.keys(deciders).length > 0 ? deciders : undefined;
    return defined({ ...this.message, parts, metadata, usage, decidedBy, unfinished, shared });
  }

  /** A question that has been deleted gets no row. After a redrive, this removes the error. */
  #write(message: ChatMessage, isStopped: boolean): void {
    const params = [this.job.row.id, textOf(message), json(message), isStopped];
    const [names, values] = this.#further(params);
    const sql = `
      INSERT INTO ${this.#table} (id, chat_id, author, reply_to, body, ui_message, stopped${names})
      SELECT id || '-answer', chat_id, 'agent', id, $2, $3::json, $4${values}
      FROM ${this.#table} WHERE id = $1
      ON CONFLICT (id) DO UPDATE SET body = excluded.body, ui_message = excluded.ui_message,
        stopped = excluded.stopped, error = NULL`;
    this.job.write(sql, params);
  }
}
