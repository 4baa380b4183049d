// The statements of the chat transport.
//
// With the indexes of examples/chat/schema.sql, none reads more than it returns or changes. A table
// may also have only an index on `chat_id`. `ORDER BY id … LIMIT` makes a query use that index for
// a chat of any size, and stop early.

import type { Client } from "../client.js";
import { literal, qualified } from "../sql.js";
import type { FileCell } from "../values.js";

export interface MessageRow {
  id: string;
  body: string;
  reply_to: string | null;
  attachment: FileCell | null;
  error: string | null;
}

/** The largest LIMIT for which the server reads rows in the order of an index. */
const ORDERED_ROWS_MAX = 10_000;
/** The number of latest questions at which `stop` looks first. */
const STOPPED_QUESTIONS = 8;

/** The stored messages of one chat. */
export class ChatTable {
  readonly #table: string;

  constructor(
    readonly client: Client,
    readonly name: string,
    readonly chatId: string,
  ) {
    this.#table = qualified(name);
  }

  /** Returns all questions in order, or the last ones, and their answers. */
  async exchanges(last?: number): Promise<[MessageRow[], Map<string, MessageRow>]> {
    if (last === undefined) {
      const rows = await this.#select("ORDER BY id");
      return [rows.filter((row) => row.reply_to === null), byQuestion(rows)];
    }
    const questions = await this.lastQuestions(last);
    return [questions, await this.answers(questions.map(({ id }) => id))];
  }

  async lastQuestions(count: number): Promise<MessageRow[]> {
    return (await this.#select(`AND reply_to IS NULL ORDER BY id DESC LIMIT ${count}`)).reverse();
  }

  async find(id: string): Promise<MessageRow | undefined> {
    return (await this.#select(`AND id = ${literal(id)}`))[0];
  }

  /** Returns the answers by the ids of their questions. Reads at most `limit` of them. */
  async answers(questions: string[], limit = ORDERED_ROWS_MAX): Promise<Map<string, MessageRow>> {
    if (questions.length === 0) return new Map();
    const sql = `AND reply_to IN (${list(questions)}) ORDER BY id DESC LIMIT ${limit}`;
    return byQuestion((await this.#select(sql)).reverse());
  }

  /** Marks the questions at the end of the chat that have no answer. */
  async stop(): Promise<void> {
    for (let count = STOPPED_QUESTIONS; ; count *= 2) {
      const [questions, answers] = await this.exchanges(count);
      if (answers.size === 0 && questions.length === count) continue;
      const waiting = questions.map(({ id }) => id).filter((id) => !answers.has(id));
      if (waiting.length === 0) return;
      const sql = `UPDATE ${this.#table} SET stopped = true WHERE id IN (${list(waiting)})`;
      return void (await this.client.sql(sql));
    }
  }

  /** Inserts a question, which replaces `earlier` and the messages after it. Returns its id. */
  async ask(body: string, file: File | FileCell | null, earlier?: MessageRow): Promise<string> {
    const { client, chatId } = this;
    const insert = (attachment: string): string =>
      `INSERT INTO ${this.#table} (chat_id, author, body, attachment)
       VALUES ($1, 'user', $2, ${attachment}) RETURNING id`;
    const remove = (first: string): string =>
      `DELETE FROM ${this.#table} WHERE chat_id = $1 AND coalesce(reply_to, id) >= ${first}`;
    if (!(file instanceof File)) {
      // This is one statement, because under policies only the file of a visible row can be copied.
      const sql = earlier ? `WITH gone AS (${remove("$4")}) ${insert("$3")}` : insert("$3");
      const { rows } = await client.sql(sql, [
        chatId,
        body,
        file,
        ...(earlier ? [earlier.id] : []),
      ]);
      return rows[0]?.id as string;
    }
    // A request with a file can have only one statement.
    const { rows } = await client.sql(insert("FILE('file')"), [chatId, body], { files: { file } });
    const id = rows[0]?.id as string;
    if (earlier) {
      await client.sql(`${remove("$2")} AND coalesce(reply_to, id) < $3`, [chatId, earlier.id, id]);
    }
    return id;
  }

  async #select(rest: string): Promise<MessageRow[]> {
    const sql = `SELECT * FROM ${this.#table} WHERE chat_id = ${literal(this.chatId)} ${rest}`;
    return (await this.client.sql<MessageRow>(sql)).rows;
  }
}

function list(ids: string[]): string {
  return ids.map(literal).join(", ");
}

/** Of several answers to a question the last one counts, but an error never hides an answer. */
function byQuestion(rows: MessageRow[]): Map<string, MessageRow> {
  const answers = new Map<string, MessageRow>();
  for (const row of rows) {
    if (row.reply_to === null) continue;
    const earlier = answers.get(row.reply_to);
    if (!earlier || earlier.error || !row.error) answers.set(row.reply_to, row);
  }
  return answers;
}
