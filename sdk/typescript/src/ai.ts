// A transport for `useChat` of the AI SDK. docs/sdk.md has the tables that it expects.

import type { ChatTransport, UIMessage, UIMessageChunk } from "ai";

import { currentAnswer, type TokenRow } from "./answers.js";
import type { Client } from "./client.js";
import { literal, qualified } from "./sql.js";
import type { FileCell } from "./values.js";

interface MessageRow {
  id: string;
  body: string;
  reply_to: string | null;
  attachment: FileCell | null;
  error: string | null;
}

type Transport = ChatTransport<UIMessage>;
type Chunks = ReadableStream<UIMessageChunk>;

/** Stores each question as a row, and streams the answer that a worker writes. */
export class DuetChatTransport implements Transport {
  /** Each answer is replayed from its start. */
  readonly resumeStreamIsReplay = true;
  readonly #table: string;
  /** The ids of the rows of this page's questions, by the ids that `useChat` gave them. */
  readonly #rowIds = new Map<string, string>();
  /** The question in each chat whose answer was missing in `history`, and may have come since. */
  readonly #unanswered = new Map<string, string>();

  constructor(
    private readonly client: Client,
    private readonly tables: { messages: string; tokens: string },
  ) {
    this.#table = qualified(tables.messages);
  }

  /** Returns the stored messages of a chat, for the option `messages` of `useChat`. */
  async history(chatId: string): Promise<UIMessage[]> {
    const sql = `SELECT * FROM ${this.#table} WHERE chat_id = $1 ORDER BY id`;
    const { rows } = await this.client.sql<MessageRow>(sql, [chatId]);
    const answers = new Map(rows.map((row) => [row.reply_to, row]));
    const questions = rows.filter((row) => row.reply_to === null);
    const last = questions.at(-1);
    if (last && !answers.has(last.id)) this.#unanswered.set(chatId, last.id);
    else this.#unanswered.delete(chatId);
    return questions.flatMap((question) => {
      const answer = answers.get(question.id);
      const asked = message(question.id, "user", question);
      return answer ? [asked, message(answerId(question.id), "assistant", answer)] : [asked];
    });
  }

  async sendMessages(options: Parameters<Transport["sendMessages"]>[0]): Promise<Chunks> {
    const { chatId, messages, abortSignal, trigger } = options;
    const question = messages.at(-1);
    if (question?.role !== "user") throw new TypeError("the last message must be the user's");
    const body = question.parts.map((part) => (part.type === "text" ? part.text : "")).join("");
    // If the message is stored already, the user has edited it or wants another answer.
    const stored = await this.client.sql<MessageRow>(
      `SELECT id, attachment FROM ${this.#table} WHERE chat_id = $1 AND id = $2`,
      [chatId, this.#rowIds.get(question.id) ?? question.id],
    );
    const [earlier] = stored.rows;
    const file = earlier && trigger === "regenerate-message" ? undefined : await fileOf(question);
    const id = await this.#ask(chatId, body, file, earlier);
    this.#rowIds.set(question.id, id);
    this.#unanswered.delete(chatId);
    return this.#answer(id, abortSignal);
  }

  async reconnectToStream(
    options: Parameters<Transport["reconnectToStream"]>[0],
  ): Promise<Chunks | null> {
    const { chatId, abortSignal } = options;
    const sql = `SELECT id, reply_to FROM ${this.#table} WHERE chat_id = $1
                 ORDER BY coalesce(reply_to, id) DESC, reply_to NULLS LAST LIMIT 1`;
    const [last] = (await this.client.sql<MessageRow>(sql, [chatId])).rows;
    const question = this.#unanswered.get(chatId) ?? (last?.reply_to === null ? last.id : null);
    return question === null ? null : this.#answer(question, abortSignal);
  }

  /** Asks the worker to stop. The `stop` of `useChat` only disconnects, as a reload does. */
  async stop(chatId: string): Promise<void> {
    await this.client.sql(
      `UPDATE ${this.#table} SET stopped = true WHERE chat_id = $1 AND reply_to IS NULL AND id NOT IN
         (SELECT reply_to FROM ${this.#table} WHERE chat_id = $1 AND reply_to IS NOT NULL)`,
      [chatId],
    );
  }

  /** Inserts a question, which replaces `earlier` and the messages after it. Returns its id. */
  async #ask(chatId: string, body: string, file?: File, earlier?: MessageRow): Promise<string> {
    const insert = (attachment: string): string =>
      `INSERT INTO ${this.#table} (chat_id, author, body, attachment)
       VALUES ($1, 'user', $2, ${attachment}) RETURNING id`;
    const remove = `DELETE FROM ${this.#table} WHERE chat_id = $1 AND coalesce(reply_to, id) >= $2`;
    if (!file) {
      const results = await this.client.batch([
        ...(earlier ? [[remove, [chatId, earlier.id]] as const] : []),
        [insert("$3"), [chatId, body, earlier?.attachment ?? null]],
      ]);
      return results.at(-1)?.rows[0]?.id as string;
    }
    // A request with a file can have only one statement.
    const { rows } = await this.client.sql(insert("FILE('file')"), [chatId, body], {
      files: { file },
    });
    const id = rows[0]?.id as string;
    if (earlier) {
      await this.client.sql(`${remove} AND coalesce(reply_to, id) < $3`, [chatId, earlier.id, id]);
    }
    return id;
  }

  /** Streams the answer to a question from its start. */
  #answer(question: string, signal?: AbortSignal): Chunks {
    const where = `id = ${literal(question)} OR reply_to = ${literal(question)}`;
    const messages = this.client.live<MessageRow>(this.tables.messages, { where });
    const tokens = this.client.live<TokenRow>(this.tables.tokens, { where: { question } });
    let leave = (): void => undefined;
    return new ReadableStream({
      start(output) {
        const text = new TextChunks(output, answerId(question));
        const fail = (error: unknown): void => {
          leave();
          output.error(error);
        };
        let hasEnded = false;
        const update = (): void => {
          if (hasEnded) return;
          const [stored, streamed] = [messages.getSnapshot(), tokens.getSnapshot()];
          const error = stored.error ?? streamed.error;
          if (error) return fail(error);
          if (stored.status === "live" && stored.rows.length === 0) {
            return fail(new Error("the question was deleted"));
          }
          const answer = stored.rows.find((row) => row.reply_to === question);
          text.show(answer ? answer.body : currentAnswer(streamed.rows, question));
          if (!answer) return;
          leave();
          text.finish(answer.error);
        };
        const abort = (): void => fail(signal?.reason);
        const subscriptions = [messages.subscribe(update), tokens.subscribe(update)];
        leave = () => {
          hasEnded = true;
          signal?.removeEventListener("abort", abort);
          for (const unsubscribe of subscriptions) unsubscribe();
        };
        signal?.addEventListener("abort", abort);
        if (signal?.aborted) abort();
      },
      cancel: () => leave(),
    });
  }
}

/** Turns the successive texts of an answer into chunks. */
class TextChunks {
  #shown: string | undefined;

  constructor(
    private readonly output: ReadableStreamDefaultController<UIMessageChunk>,
    private readonly messageId: string,
  ) {}

  show(text: string): void {
    const { output, messageId } = this;
    if (text === (this.#shown ?? "")) return;
    if (this.#shown === undefined || !text.startsWith(this.#shown)) {
      // Another attempt has begun, so take back the text of the earlier one.
      output.enqueue(
        this.#shown === undefined ? { type: "start", messageId } : { type: "reset-step" },
      );
      output.enqueue({ type: "text-start", id: "text" });
      this.#shown = "";
    }
    output.enqueue({ type: "text-delta", id: "text", delta: text.slice(this.#shown.length) });
    this.#shown = text;
  }

  finish(error: string | null): void {
    const { output, messageId } = this;
    output.enqueue(
      this.#shown === undefined ? { type: "start", messageId } : { type: "text-end", id: "text" },
    );
    output.enqueue(error ? { type: "error", errorText: error } : { type: "finish" });
    output.close();
  }
}

/** The id is the same in every replay, so that `useChat` replaces the message. */
function answerId(question: string): string {
  return `${question}-answer`;
}

function message(id: string, role: UIMessage["role"], row: MessageRow): UIMessage {
  const { body: text, attachment, error } = row;
  return { id, role, parts: [{ type: "text", text }], metadata: { attachment, error } };
}

async function fileOf({ parts }: UIMessage): Promise<File | undefined> {
  const [file, another] = parts.filter((part) => part.type === "file");
  if (!file) return undefined;
  if (another || !/^(data|blob):/.test(file.url)) {
    throw new TypeError("a message can have one file, with a data: or blob: URL");
  }
  const content = await (await fetch(file.url)).blob();
  return new File([content], file.filename ?? "attachment", { type: file.mediaType });
}
