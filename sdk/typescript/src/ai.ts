// A transport for `useChat` of the AI SDK. docs/sdk.md has the tables that it expects.

import type { ChatTransport, UIMessage, UIMessageChunk } from "ai";

import type { TokenRow } from "./answers.js";
import { answerId, completeAnswers, fileOf, message } from "./chat/messages.js";
import { writeAnswer } from "./chat/stream.js";
import { ChatTable } from "./chat/table.js";
import { requireSupportedAi } from "./chat/version.js";
import { ChatWatch, QuestionDeleted } from "./chat/watch.js";
import type { Client } from "./client.js";
import { checked, NUMBER } from "./options.js";
import { abortable } from "./waiting.js";

type Transport = ChatTransport<UIMessage>;
type Chunks = ReadableStream<UIMessageChunk>;

/** A question whose whole answer a chat has not got. */
interface Unfinished {
  question: string;
  /** The messages of that chat. */
  messages: UIMessage[];
}

/** The server looks up at most this many values in an index. */
const LAST_QUESTIONS_MAX = 1000;

/** Stores each question as a row, and streams the answer that a worker writes. */
export class DuetChatTransport implements Transport {
  /** Each answer is replayed from its start. */
  readonly resumeStreamIsReplay = true;
  readonly #timeoutSeconds: number;
  /** The ids of the rows of this page's questions, by the ids that `useChat` gave them. */
  readonly #rowIds = new Map<string, string>();
  /** By the id of the chat. The answer may have been stored since. */
  readonly #unfinished = new Map<string, Unfinished>();

  /**
   * An answer fails after `timeoutSeconds` without a new token. That ends the chat of a question
   * which has become a dead letter. Without the option, a chat waits until a row answers it.
   */
  constructor(
    private readonly client: Client,
    private readonly tables: { messages: string; tokens: string },
    options: { timeoutSeconds?: number } = {},
  ) {
    checked(options, { timeoutSeconds: NUMBER });
    const { timeoutSeconds = Infinity } = options;
    if (typeof timeoutSeconds !== "number" || !(timeoutSeconds > 0)) {
      throw new TypeError(`timeoutSeconds must be a positive number, not ${timeoutSeconds}`);
    }
    this.#timeoutSeconds = timeoutSeconds;
  }

  /**
   * Returns the stored messages of a chat, for the option `messages` of `useChat`. With `last`, it
   * returns only so many of the latest questions, at most 1,000, with their answers.
   */
  async history(chatId: string, options: { last?: number } = {}): Promise<UIMessage[]> {
    checked(options, { last: NUMBER });
    const { last } = options;
    if (last !== undefined && !(Number.isInteger(last) && last > 0 && last <= LAST_QUESTIONS_MAX)) {
      throw new TypeError(`last must be an integer from 1 to ${LAST_QUESTIONS_MAX}, not ${last}`);
    }
    await requireSupportedAi();
    const [questions, answers] = await this.#table(chatId).exchanges(last);
    const messages = questions.flatMap((question) => {
      const answer = answers.get(question.id);
      const asked = message(question.id, "user", question);
      return answer ? [asked, message(answerId(question.id), "assistant", answer)] : [asked];
    });
    const question = questions.at(-1)?.id;
    if (question !== undefined && !answers.has(question)) {
      this.#unfinished.set(chatId, { question, messages });
    } else if (this.#unfinished.get(chatId)?.question !== question) {
      this.#unfinished.delete(chatId);
    }
    return messages;
  }

  async sendMessages(options: Parameters<Transport["sendMessages"]>[0]): Promise<Chunks> {
    const { chatId, messages, abortSignal, trigger } = options;
    const asked = messages.at(-1);
    if (asked?.role !== "user") throw new TypeError("the last message must be the user's");
    await requireSupportedAi();
    const body = asked.parts.map((part) => (part.type === "text" ? part.text : "")).join("");
    const table = this.#table(chatId);
    // The watch begins before the question exists, so nothing has to search for its answer.
    const watch = new ChatWatch(table);
    try {
      // If the message is stored already, the user has edited it or wants another answer.
      const earlier = await table.find(this.#rowIds.get(asked.id) ?? asked.id);
      const stored = earlier?.attachment ?? null;
      const isUnchanged = earlier && trigger === "regenerate-message";
      const file = isUnchanged ? stored : await fileOf(asked, stored);
      // A chat that disconnects now has still asked.
      await abortable(watch.ready, abortSignal).catch((error: unknown) => {
        if (!abortSignal?.aborted) throw error;
      });
      const question = await table.ask(body, file, earlier);
      this.#rowIds.set(asked.id, question);
      return this.#answer(chatId, { question, messages }, watch, abortSignal);
    } catch (error) {
      watch.close();
      throw error;
    }
  }

  async reconnectToStream(
    options: Parameters<Transport["reconnectToStream"]>[0],
  ): Promise<Chunks | null> {
    const { chatId, abortSignal } = options;
    await requireSupportedAi();
    const unfinished = this.#unfinished.get(chatId);
    if (unfinished) return this.#answer(chatId, { ...unfinished }, undefined, abortSignal);
    const table = this.#table(chatId);
    const [last] = await table.lastQuestions(1);
    if (!last || (await table.answers([last.id], 1)).size > 0) return null;
    return this.#answer(chatId, { question: last.id, messages: [] }, undefined, abortSignal);
  }

  /** Asks the worker to stop. The `stop` of `useChat` only disconnects, as a reload does. */
  async stop(chatId: string): Promise<void> {
    await this.#table(chatId).stop();
  }

  #table(chatId: string): ChatTable {
    return new ChatTable(this.client, this.tables.messages, chatId);
  }

  /** Streams an answer from its start. `opened` is a watch that is older than the question. */
  #answer(chatId: string, own: Unfinished, opened?: ChatWatch, signal?: AbortSignal): Chunks {
    const { question, messages } = own;
    const table = this.#table(chatId);
    const watch = opened ?? new ChatWatch(table);
    const source = {
      question,
      answer: watch.answer(question, opened !== undefined),
      tokens: this.client.live<TokenRow>(this.tables.tokens, { where: { question } }),
      timeoutSeconds: this.#timeoutSeconds,
      // A failure here must not cost this answer, and the next question tries again.
      prepare: () => completeAnswers(messages, table, this.#rowIds).catch(() => undefined),
    };
    const ended = new AbortController();
    // The chat can also disconnect after the last chunk was written, and before it has read that.
    const disconnect = (): void => {
      if (ended.signal.aborted) return;
      const latest = this.#unfinished.get(chatId)?.question ?? question;
      if (latest === question) this.#unfinished.set(chatId, { ...own });
      ended.abort(signal?.reason);
    };
    const finish = (): void => {
      if (this.#unfinished.get(chatId) === own) this.#unfinished.delete(chatId);
    };
    this.#unfinished.set(chatId, own);
    signal?.addEventListener("abort", disconnect, { once: true });
    if (signal?.aborted) disconnect();
    return new ReadableStream({
      start(output) {
        void writeAnswer(output, source, ended.signal)
          .then(finish, (error: unknown) => {
            if (error instanceof QuestionDeleted) finish();
            output.error(error);
          })
          .finally(() => watch.close());
      },
      cancel: disconnect,
    });
  }
}
