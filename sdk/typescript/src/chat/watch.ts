// Waits for the row with an answer.

import type { Change } from "../follow.js";
import { literal } from "../sql.js";
import type { ChatTable, MessageRow } from "./table.js";

/** The error of an answer that can never come. */
export class QuestionDeleted extends Error {
  constructor() {
    super("the question was deleted");
  }
}

/** Follows the changes of a chat from now on. It reads no stored row, so it needs no index. */
export class ChatWatch {
  /** Resolves when no later change can be missed. */
  readonly ready: Promise<void>;
  readonly #closing = new AbortController();
  readonly #changes: AsyncGenerator<Change<MessageRow>>;

  constructor(private readonly table: ChatTable) {
    // With `chat_id` alone, the server might collect the chat's entries of an index first.
    const where = `chat_id = ${literal(table.chatId)} OR reply_to IS NOT NULL`;
    const { signal } = this.#closing;
    this.#changes = table.client.follow<MessageRow>(table.name, { where, last: 0, signal });
    this.ready = this.#skipToReady();
    // The watch may be closed before anybody waits for it.
    this.ready.catch(() => undefined);
  }

  /** Returns the answer to a question. `isNew` says that it was inserted after `ready`. */
  async answer(question: string, isNew: boolean): Promise<MessageRow> {
    await this.ready;
    let answer = isNew ? undefined : await this.#stored(question);
    while (!answer) {
      const change = await this.#next();
      if (change.kind === "reset") {
        await this.#skipToReady();
        answer = await this.#stored(question);
      } else if (change.kind === "delete") {
        if (change.row.id === question) throw new QuestionDeleted();
      } else if (change.kind !== "ready" && change.row.reply_to === question) {
        answer = change.row;
      }
    }
    return answer;
  }

  close(): void {
    this.#closing.abort();
    this.#changes.return(undefined).catch(() => undefined);
  }

  async #stored(question: string): Promise<MessageRow | undefined> {
    const { table } = this;
    const [row, latest] = await Promise.all([table.find(question), table.answers([question], 1)]);
    if (!row) throw new QuestionDeleted();
    // An error may have been written after the answer.
    return (latest.get(question)?.error ? await table.answers([question]) : latest).get(question);
  }

  async #skipToReady(): Promise<void> {
    while ((await this.#next()).kind !== "ready");
  }

  async #next(): Promise<Change<MessageRow>> {
    const next = await this.#changes.next();
    if (next.done) throw new Error("the subscription has ended");
    return next.value;
  }
}
