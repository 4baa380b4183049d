// Follows the rows of a question and its answer.

import type { Change } from "../follow.js";
import { literal } from "../sql.js";
import { standingOf, type Standing } from "./jobs.js";
import { isFinal, type MessageRow } from "./rows.js";
import type { ChatTable } from "./table.js";

export interface Exchange {
  answer?: MessageRow;
  /** The row of the question, if that is stopped. */
  stopped?: MessageRow;
}

/** The state of a job. If it is over, `rows` has all that it has stored. */
export interface Sighting {
  standing: Standing;
  rows?: Exchange;
}

/** The error of an answer that can never come. */
export class QuestionDeleted extends Error {
  constructor() {
    super("the question was deleted");
  }
}

/** Ends the stream of a queued question, so that a watch can show the request that holds it up. */
export class HeldUp extends Error {}

/** Yields the changes of a chat from now on, and those of the answers in other chats. */
export function changesOf(
  table: ChatTable,
  signal: AbortSignal,
): AsyncGenerator<Change<MessageRow>> {
  // With `chat_id` alone, the server might collect the chat's entries of an index first.
  const where = `chat_id = ${literal(table.chatId)} OR reply_to IS NOT NULL`;
  return table.client.follow<MessageRow>(table.name, { where, last: 0, signal });
}

/** Follows the changes of a chat from now on. It reads no stored row, so it needs no index. */
export class ChatWatch {
  /** Resolves when no later change can be missed. */
  readonly ready: Promise<void>;
  readonly #closing = new AbortController();
  readonly #changes: AsyncGenerator<Change<MessageRow>>;

  constructor(private readonly table: ChatTable) {
    this.#changes = changesOf(table, this.#closing.signal);
    this.ready = this.#skipToReady();
    // The watch may be closed before anybody waits for it.
    this.ready.catch(() => undefined);
  }

  /**
   * Reports an exchange and its changes, until its answer is final. `isNew` says that the question
   * was inserted after `ready`. Earlier answers that wait for an approval would hold it up for
   * good, because the chat now shows this one, so their approvals are denied.
   */
  async follow(question: string, isNew: boolean, report: (now: Exchange) => void): Promise<void> {
    const { table } = this;
    await this.ready;
    let now: Exchange = isNew ? {} : await this.#stored(question);
    for (let hasGap = true; ;) {
      report(now);
      if (isFinal(now.answer)) return;
      const isQueued = !now.answer && !now.stopped;
      if (hasGap && isQueued) await table.denyBefore(question, isNew);
      const change = await this.#next();
      hasGap = change.kind === "reset";
      if (change.kind === "reset") {
        await this.#skipToReady();
        now = await this.#stored(question);
      } else if (change.kind !== "ready") {
        const { kind, row } = change;
        if (row.id === question) {
          if (kind === "delete") throw new QuestionDeleted();
          now = { ...now, stopped: row.stopped ? row : undefined };
        } else if (kind !== "delete" && row.reply_to === question) {
          now = { ...now, answer: row };
        } else if (kind !== "delete" && isQueued && row.chat_id === table.chatId) {
          if (row.reply_to !== null && row.reply_to < question) await table.deny(row, isNew);
        }
      }
    }
  }

  async look(question: string): Promise<Sighting> {
    const standing = standingOf(await this.table.jobs(), question);
    const isOver = standing === "failed" || standing === "gone";
    // The subscription may not have delivered the job's last commit yet.
    return { standing, rows: isOver ? await this.#stored(question, false) : undefined };
  }

  close(): void {
    this.#closing.abort();
    this.#changes.return(undefined).catch(() => undefined);
  }

  async #stored(question: string, withFailure = true): Promise<Exchange> {
    const { table } = this;
    const [row, latest] = await Promise.all([table.find(question), table.answers([question], 1)]);
    if (!row) throw new QuestionDeleted();
    // An error may have been written after the answer.
    const answers = latest.get(question)?.error ? await table.answers([question]) : latest;
    if (withFailure) await table.addFailures([row], answers);
    return { answer: answers.get(question), stopped: row.stopped ? row : undefined };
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
