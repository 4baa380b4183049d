// Keeps an open page equal to the stored chat, which the agent and other tabs change too.

import type { UIMessage } from "ai";

import { isOutage } from "../request.js";
import { backoff, pause } from "../waiting.js";
import type { ChatTable } from "./table.js";
import { changesOf } from "./watch.js";

export interface WatchOptions {
  /** The two functions of `useChat` with these names. */
  setMessages: (update: (shown: UIMessage[]) => UIMessage[]) => void;
  resumeStream: () => unknown;
  /** The number of latest questions that stay current, at most 1,000. Default: 50. */
  last?: number;
  /** Gets the error that has ended the watch. Default: `console.error`. */
  onError?: (error: unknown) => void;
}

/** The requests and streams of the page for one chat. While one runs, it owns the messages. */
export class Activity {
  readonly #running = new Set<Promise<unknown>>();
  /** The number of those that have begun. */
  begun = 0;
  /** The question of the latest stream. */
  question: string | undefined;
  /** The same if the page still shows the error of that stream. */
  failed: string | undefined;
  /** The ids of approvals that the page shows with a response which the server has not got. */
  readonly refused = new Set<string>();
  /** True once the page has got a stored question. */
  hasShown = false;
  /** The number of watches of the chat. */
  watches = 0;
  /** Makes the watch of the chat show the stored messages again. */
  refresh = (): void => undefined;

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  track<T>(work: Promise<T>): Promise<T> {
    this.begun += 1;
    this.failed = undefined;
    const running = work.finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
  }

  async idle(): Promise<void> {
    while (!this.isIdle) await Promise.allSettled(this.#running);
  }
}

/** The stored chat at one moment. */
export interface Snapshot {
  /** Puts its messages on the page. */
  show: () => void;
  /** The last question, if a worker has yet to continue its answer. */
  growing: string | undefined;
  /** The last question, if its answer has ended or paused without an error. */
  answered: string | undefined;
}

interface Page {
  activity: Activity;
  load: () => Promise<Snapshot>;
  resume: () => void;
}

/** Shows the stored chat after each change, as soon as the page is idle. Ends only by throwing. */
export async function mirror(table: ChatTable, page: Page, signal: AbortSignal): Promise<void> {
  const { activity } = page;
  let [isStale, isNews] = [false, false];
  let wake = (): void => undefined;
  activity.refresh = () => {
    isStale = true;
    wake();
  };

  async function listen(): Promise<void> {
    for await (const change of changesOf(table, signal)) {
      if ("row" in change && change.row.chat_id !== table.chatId) continue;
      [isStale, isNews] = [true, activity.isIdle];
      wake();
    }
  }

  async function refresh(): Promise<void> {
    for (let failures = 0; ;) {
      if (!isStale) await new Promise<void>((resolve) => (wake = resolve));
      await activity.idle();
      signal.throwIfAborted();
      const { begun } = activity;
      isStale = false;
      const snapshot = await page.load().catch(async (error: unknown) => {
        if (!isOutage(error)) throw error;
        await pause(backoff(failures++), signal);
      });
      signal.throwIfAborted();
      if (!snapshot || activity.begun !== begun || !activity.isIdle) {
        isStale = true;
        continue;
      }
      snapshot.show();
      // A stream that has timed out or was disconnected resumes only after a further change.
      if (snapshot.growing && (isNews || snapshot.growing !== activity.question)) page.resume();
      if (snapshot.answered && snapshot.answered === activity.failed) {
        // This clears the error of `useChat`, as after a redrive.
        activity.failed = undefined;
        page.resume();
      }
    }
  }

  activity.watches += 1;
  await Promise.race([listen(), refresh()]).finally(() => (activity.watches -= 1));
}
