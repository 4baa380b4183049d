// A transport for `useChat`, and an agent. docs/ai-sdk.md has the tables that they expect.

import type { ChatTransport, UIMessage, UIMessageChunk } from "ai";

import type { TokenRow } from "./answers.js";
import { dataUrls } from "./chat/files.js";
import {
  bodyFields,
  completeAnswers,
  emptyAnswer,
  messageWithFile,
  questionOf,
  toQuestion,
} from "./chat/messages.js";
import { Activity, mirror, type Snapshot, type WatchOptions } from "./chat/mirror.js";
import { refusedResponses, writeAnswer, type AnswerSource } from "./chat/stream.js";
import {
  isDerived,
  isFinal,
  isGrowing,
  isQuestion,
  pending,
  showsSharing,
  type MessageRow,
} from "./chat/rows.js";
import { ChatTable, type Tables } from "./chat/table.js";
import { requireSupportedAi } from "./chat/version.js";
import { ChatWatch, HeldUp, QuestionDeleted } from "./chat/watch.js";
import type { Client } from "./client.js";
import { checked, FLAG, FUNCTION, NUMBER } from "./options.js";
import { approvalOf, approvals, responded, type Approval } from "./parts.js";
import { notify } from "./platform.js";
import { abortable } from "./waiting.js";

export { chatAgent } from "./agent/agent.js";
export { Decline } from "./agent/failures.js";
export type { AgentOptions, SummaryOptions, ToolContext } from "./agent/options.js";
export { waitForApprovals } from "./chat/approvals.js";
export type { WatchOptions } from "./chat/mirror.js";
export { transportStatements } from "./chat/statements.js";
export { toMessage } from "./chat/turns.js";
export type { MessageRow } from "./chat/rows.js";
export type { Tables } from "./chat/table.js";
export type { Usage } from "./parts.js";

type Transport = ChatTransport<UIMessage>;
type Sending = Parameters<Transport["sendMessages"]>[0];
type Chunks = ReadableStream<UIMessageChunk>;

/** A question whose whole answer a chat has not got. */
interface Unfinished {
  question: string;
  /** The messages of that chat. */
  messages: UIMessage[];
  /** The responses to requests for approval that it has sent. */
  responses?: Approval[];
}

/** How the stream of an answer begins. */
interface Start {
  signal?: AbortSignal;
  /** A watch that is older than the question. */
  opened?: ChatWatch;
  /** The message that `useChat` continues. */
  shown?: UIMessage;
}

/** The rows of a chat, and the URLs of their small attachments. */
interface Stored {
  questions: MessageRow[];
  answers: Map<string, MessageRow>;
  urls: Map<MessageRow, string>;
}

/** The server looks up at most this many values in an index. */
const LAST_QUESTIONS_MAX = 1000;

function checkLast(last: number | undefined): void {
  if (last !== undefined && !(Number.isInteger(last) && last > 0 && last <= LAST_QUESTIONS_MAX)) {
    throw new TypeError(`last must be an integer from 1 to ${LAST_QUESTIONS_MAX}, not ${last}`);
  }
}

/**
 * Runs an action after the `earlier` calls of its chat, and keeps it in `running` until it ends. It
 * waits only for calls that have begun already, so two calls never wait for each other.
 */
function after<T>(
  earlier: ReadonlyMap<Promise<unknown>, string>,
  running: Map<Promise<unknown>, string>,
  chatId: string,
  action: () => Promise<T>,
): Promise<T> {
  const calls = [...earlier.keys()].filter((call) => earlier.get(call) === chatId);
  const call = Promise.allSettled(calls).then(action);
  running.set(call, chatId);
  return call.finally(() => running.delete(call));
}

/** Stores each question as a row, and streams the answer that a worker writes. */
export class DuetChatTransport implements Transport {
  /** Each answer is replayed from its start. */
  readonly resumeStreamIsReplay = true;
  readonly #timeoutSeconds: number;
  readonly #isShared: boolean;
  /** The ids of the rows of this page's questions, by the ids that `useChat` gave them. */
  readonly #rowIds = new Map<string, string>();
  /** By the id of a question's row: true if this page is known to have its attachment as a part. */
  readonly #hasPart = new Map<string, boolean>();
  /** By the id of the chat. The answer may have been stored since. */
  readonly #unfinished = new Map<string, Unfinished>();
  /** The questions whose streams have not ended with a final answer. */
  readonly #partial = new Set<string>();
  /** The questions that `stop` has cancelled, but has failed to mark. */
  readonly #unmarked = new Set<string>();
  /** The calls of `stop` that have not returned, with the ids of their chats. */
  readonly #stops = new Map<Promise<unknown>, string>();
  /** The same for `sendMessages`. */
  readonly #sends = new Map<Promise<unknown>, string>();
  /** By the id of the chat. */
  readonly #activities = new Map<string, Activity>();

  /**
   * An answer fails if no worker takes its job for `timeoutSeconds`, or, where the user cannot see
   * jobs, after that time without a new token. Without the option, a chat waits for a worker.
   * `shared` says that the messages are in a SHARED table. Otherwise only an unfinished answer
   * tells that.
   */
  constructor(
    private readonly client: Client,
    private readonly tables: Tables,
    options: { timeoutSeconds?: number; shared?: boolean } = {},
  ) {
    checked(options, { timeoutSeconds: NUMBER, shared: FLAG });
    const { timeoutSeconds = Infinity } = options;
    if (typeof timeoutSeconds !== "number" || !(timeoutSeconds > 0)) {
      throw new TypeError(`timeoutSeconds must be a positive number, not ${timeoutSeconds}`);
    }
    this.#timeoutSeconds = timeoutSeconds;
    this.#isShared = options.shared === true;
  }

  /**
   * Returns the stored messages of a chat, for the option `messages` of `useChat`. With `last`, it
   * returns only so many of the latest questions, at most 1,000, with their answers. Small
   * attachments are file parts with `data:` URLs, and the others are only in `metadata.attachment`.
   */
  async history(chatId: string, options: { last?: number } = {}): Promise<UIMessage[]> {
    checked(options, { last: NUMBER });
    checkLast(options.last);
    return this.#messages(chatId, await this.#read(chatId, options.last));
  }

  /**
   * Keeps the messages of `useChat` equal to the table, until the returned function is called.
   * The page then gets the messages that the agent begins, and those of other tabs.
   */
  watch(chatId: string, options: WatchOptions): () => void {
    const kinds = {
      setMessages: FUNCTION,
      resumeStream: FUNCTION,
      last: NUMBER,
      onError: FUNCTION,
    };
    const {
      setMessages,
      resumeStream,
      last = 50,
      onError = console.error,
    } = checked(options, kinds);
    if (!setMessages || !resumeStream)
      throw new TypeError("pass setMessages and resumeStream of useChat");
    checkLast(last);
    let latest: Stored | undefined;
    const load = async (): Promise<Snapshot> => {
      const stored = (latest = await this.#read(chatId, last, latest));
      const asked = this.#current(stored);
      const answer = asked && stored.answers.get(asked.id);
      const grows = asked && !asked.stopped && isGrowing(answer);
      const answered = isGrowing(answer) || answer?.error ? undefined : asked?.id;
      const show = (): void => setMessages((shown) => this.#merged(chatId, shown, stored, last));
      return { show, growing: grows ? asked.id : undefined, answered };
    };
    const page = { activity: this.#activity(chatId), load, resume: () => notify(resumeStream) };
    const closing = new AbortController();
    mirror(this.#table(chatId), page, closing.signal).catch((error: unknown) => {
      if (!closing.signal.aborted) notify(() => onError(error));
      closing.abort();
    });
    return () => closing.abort();
  }

  /** Returns the question that a page follows. In a shared chat, later ones wait behind it. */
  #current({ questions, answers }: Omit<Stored, "urls">): MessageRow | undefined {
    const [first] = this.#isShared || showsSharing(answers) ? pending(questions, answers) : [];
    return first ?? questions.findLast(isQuestion);
  }

  /** Returns the stored messages, with the page's older ones and its unsent responses. */
  #merged(chatId: string, shown: UIMessage[], stored: Stored, last: number): UIMessage[] {
    const first = stored.questions.at(-last)?.id ?? "";
    const older = shown.filter(({ id }) => (questionOf(id) ?? this.#rowIds.get(id) ?? id) < first);
    const { refused } = this.#activity(chatId);
    const responses = shown
      .flatMap((message) => approvals(message, "approval-responded"))
      .filter(({ id }) => !refused.delete(id));
    return [...older, ...this.#messages(chatId, stored).map((it) => responded(it, responses))];
  }

  async #read(chatId: string, last?: number, earlier?: Stored): Promise<Stored> {
    await requireSupportedAi();
    const table = this.#table(chatId);
    const [questions, answers] = await table.exchanges(last);
    const rows = questions.flatMap((question) => [question, answers.get(question.id) ?? []].flat());
    return { questions, answers, urls: await dataUrls(table, rows, earlier?.urls) };
  }

  /** Returns the messages of the rows, and notes that the page gets them. */
  #messages(chatId: string, { questions, answers, urls }: Stored): UIMessage[] {
    for (const row of questions.filter(({ attachment }) => attachment)) {
      // The page may still show an earlier history.
      this.#hasPart.set(row.id, urls.has(row) && this.#hasPart.get(row.id) !== false);
    }
    const messages = questions.flatMap((question) => {
      const answer = answers.get(question.id);
      const asked = messageWithFile(question, urls.get(question));
      if (this.#isShared && !answer && question.stopped && isQuestion(question)) {
        return [asked, emptyAnswer(question)];
      }
      return answer ? [asked, messageWithFile(answer, urls.get(answer), question)] : [asked];
    });
    this.#activity(chatId).hasShown ||= questions.length > 0;
    const asked = this.#current({ questions, answers });
    const question = asked?.id;
    const answer = answers.get(question ?? "");
    if (answer && !isFinal(answer) && !asked?.stopped) {
      // `useChat` sends only the responses in its last message, so the agent's own come before it.
      const at = messages.findIndex(({ id }) => questionOf(id) === question);
      messages.push(...messages.splice(at, 1));
    }
    if (question !== undefined && (!isFinal(answer) || isDerived(answer))) {
      this.#unfinished.set(chatId, { question, messages });
    } else if (this.#unfinished.get(chatId)?.question !== question) {
      this.#unfinished.delete(chatId);
    }
    return messages;
  }

  async sendMessages(options: Sending): Promise<Chunks> {
    // A stop that the user has asked for earlier must not reach this question.
    const sending = after(this.#stops, this.#sends, options.chatId, () => this.#send(options));
    return this.#activity(options.chatId).track(sending);
  }

  async #send(options: Sending): Promise<Chunks> {
    const { chatId, messages, abortSignal, trigger, messageId } = options;
    const asked = messages.find(({ id }) => id === messageId) ?? messages.at(-1);
    await requireSupportedAi();
    if (asked?.role !== "user") return this.#respond(chatId, messages, asked, abortSignal);
    const [table, activity] = [this.#table(chatId), this.#activity(chatId)];
    if (this.#isShared) {
      // A question must not decide a request that its user has never seen.
      const ids = messages.flatMap(({ parts }) => parts.map((part) => approvalOf(part)?.id));
      const onOther = (): void => {
        if (activity.watches > 0) throw new HeldUp();
      };
      table.seen = { ids, onOther };
    }
    // The watch begins before the question exists, so nothing has to search for its answer.
    const watch = new ChatWatch(table);
    try {
      // If the message is stored already, the user has edited it or wants another answer.
      const earlier = await table.find(this.#rowIds.get(asked.id) ?? asked.id);
      const isUnchanged = earlier !== undefined && trigger === "regenerate-message";
      const hadPart = earlier !== undefined && this.#hasPart.get(earlier.id) === true;
      const form = { hasMessages: table.hasMessages, isUnchanged, hadPart };
      const kept = isUnchanged ? earlier.ui_message : undefined;
      const fields = table.hasMessages ? bodyFields(options.body, kept) : {};
      const content = await toQuestion({ ...asked, ...fields }, earlier, form);
      // The job of a replaced question would hold up the new one, above all if it waits.
      if (earlier) await table.cancelForEdit(earlier);
      // A failure here must not cost the question.
      else await table.cancelStopped().catch(() => undefined);
      // A chat that disconnects now has still asked.
      await abortable(watch.ready, abortSignal).catch((error: unknown) => {
        if (!abortSignal?.aborted) throw error;
      });
      const question = await table.ask(content, earlier);
      this.#rowIds.set(asked.id, question);
      if (content.file) this.#hasPart.set(question, hadPart || content.file instanceof Blob);
      return this.#answer(chatId, { question, messages }, { opened: watch, signal: abortSignal });
    } catch (error) {
      watch.close();
      // The page shows an edit that has not happened.
      if (messageId !== undefined || trigger === "regenerate-message") activity.refresh();
      throw error;
    }
  }

  async reconnectToStream(
    options: Parameters<Transport["reconnectToStream"]>[0],
  ): Promise<Chunks | null> {
    const { chatId, abortSignal: signal } = options;
    await requireSupportedAi();
    const unfinished = this.#unfinished.get(chatId);
    if (unfinished) return this.#answer(chatId, { ...unfinished }, { signal });
    const table = this.#table(chatId);
    const last = (await table.lastQuestions()).findLast(isQuestion);
    if (!last || isFinal((await table.answers([last.id], 1)).get(last.id))) return null;
    return this.#answer(chatId, { question: last.id, messages: [] }, { signal });
  }

  /**
   * Cancels the questions of a chat that have no final answer, and sets their column `stopped`. The
   * `stop` of `useChat` only disconnects, as a reload does. Throws `PermissionDenied` if a question
   * goes on, because this user may not stop it.
   */
  async stop(chatId: string): Promise<void> {
    const { hasShown } = this.#activity(chatId);
    // A question that is being sent has no job yet.
    await after(this.#sends, this.#stops, chatId, () => this.#table(chatId).stop(hasShown));
  }

  /** Sends the responses to the approvals of an answer, and streams its continuation. */
  async #respond(
    chatId: string,
    messages: UIMessage[],
    shown: UIMessage | undefined,
    signal?: AbortSignal,
  ): Promise<Chunks> {
    const question = shown && questionOf(shown.id);
    const responses = approvals(shown, "approval-responded");
    if (!shown || question === undefined || responses.length === 0) {
      throw new TypeError(
        "the last message must be the user's, or respond to a request for approval; " +
          "tools must run in the worker",
      );
    }
    const [table, activity] = [this.#table(chatId), this.#activity(chatId)];
    activity.refused.clear();
    const refusal = await table.respond(question, responses).catch((error: unknown) => {
      // Otherwise the page would offer no way to respond again.
      for (const { id } of responses) activity.refused.add(id);
      activity.refresh();
      throw error;
    });
    if (refusal?.[0].ui_message) return refusedResponses(shown, refusal[0].ui_message, refusal[1]);
    return this.#answer(chatId, { question, messages, responses }, { shown, signal });
  }

  #activity(chatId: string): Activity {
    const activity = this.#activities.get(chatId) ?? new Activity();
    this.#activities.set(chatId, activity);
    return activity;
  }

  #table(chatId: string): ChatTable {
    return new ChatTable(this.client, this.tables, chatId, this.#unmarked, this.#isShared);
  }

  /** Streams an answer from its start, or from the end of `shown`. */
  #answer(chatId: string, own: Unfinished, { opened, shown, signal }: Start): Chunks {
    const { question, messages, responses = [] } = own;
    const table = this.#table(chatId);
    const watch = opened ?? new ChatWatch(table);
    const source: AnswerSource = {
      question,
      responses,
      shown,
      follow: (report) => watch.follow(question, opened !== undefined, report),
      look: () => watch.look(question),
      tokens: this.client.live<TokenRow>(this.tables.tokens, { where: { question } }),
      timeoutSeconds: this.#timeoutSeconds,
      // A failure here must not cost this answer, and the next question tries again.
      prepare: () =>
        completeAnswers(messages, table, this.#rowIds, this.#partial, question).catch(
          () => undefined,
        ),
    };
    const ended = new AbortController();
    // The chat can also disconnect after the last chunk was written, and before it has read that.
    const disconnect = (): void => {
      if (ended.signal.aborted) return;
      const latest = this.#unfinished.get(chatId)?.question ?? question;
      if (latest === question) this.#unfinished.set(chatId, { ...own });
      this.#partial.add(question);
      ended.abort(signal?.reason);
    };
    const finish = (isWhole: boolean): void => {
      if (isWhole && !ended.signal.aborted) this.#partial.delete(question);
      if (this.#unfinished.get(chatId) === own) this.#unfinished.delete(chatId);
    };
    this.#unfinished.set(chatId, own);
    this.#partial.add(question);
    signal?.addEventListener("abort", disconnect, { once: true });
    if (signal?.aborted) disconnect();
    const activity = this.#activity(chatId);
    [activity.question, activity.hasShown] = [question, true];
    return new ReadableStream({
      start(output) {
        void activity
          .track(writeAnswer(output, source, ended.signal))
          .then(
            (answer) => {
              if (answer?.error) activity.failed = question;
              if (!isDerived(answer)) finish(isFinal(answer));
            },
            (error: unknown) => {
              if (error instanceof HeldUp && !ended.signal.aborted) {
                activity.question = undefined;
                activity.refresh();
                return output.close();
              }
              if (error instanceof QuestionDeleted) finish(true);
              if (!ended.signal.aborted) activity.failed = question;
              output.error(error);
            },
          )
          .finally(() => watch.close());
      },
      cancel: disconnect,
    });
  }
}
