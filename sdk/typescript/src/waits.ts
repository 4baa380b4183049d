// Collects the unfinished waits of a handler, and sends them when nothing else can go on.

import type { Demand } from "./demand.js";
import type { Step, Wait } from "./lease.js";
import { after, nextTask } from "./waiting.js";

/**
 * An async function can hide that its wait has lost a race. If only such waits remain, the handler
 * gets this time to return or to make another call. Then the job waits for them.
 */
const DOUBT_SECONDS = 0.5;

interface Entry extends Wait {
  demand: Demand;
  resolve: (step: Step) => void;
  reject: (error: unknown) => void;
  /** True once it has been held back for `DOUBT_SECONDS`. */
  wasDoubted?: boolean;
}

/** The unfinished waits of a handler, or of the function of one step. */
export class Waits {
  /** Resolves when the last request has ended. */
  sending: Promise<void> | undefined;
  readonly #entries = new Set<Entry>();
  /** The rounds in which the running queries and streams have begun. */
  readonly #requests = new Set<{ round: number }>();
  #holds = 0;
  #isSending = false;
  #isScheduled = false;
  #stopTimer: (() => void) | undefined;

  constructor(
    private readonly clock: { readonly round: number },
    /** Returns the record of the one wait that has finished, or ends the run. */
    private readonly send: (waits: Wait[]) => Promise<Step>,
  ) {}

  /** Returns the finished record of a wait. It stays pending while the wait has lost. */
  add(wait: Wait, demand: Demand): Promise<Step> {
    demand.onUse = () => this.#schedule();
    return this.released(
      new Promise((resolve, reject) => this.#entries.add({ ...wait, demand, resolve, reject })),
    );
  }

  /** Sends nothing until `release`, because a call can go on and a wait would end the run. */
  hold(): void {
    this.#holds += 1;
  }

  release(): void {
    this.#holds -= 1;
    this.#schedule();
  }

  /** Gives up the caller's hold while it awaits something. */
  released<T>(blocked: Promise<T>): Promise<T> {
    this.release();
    return blocked.finally(() => this.hold());
  }

  /** Holds back the waits of earlier rounds. The source of a stream may await the others. */
  during<T>(work: Promise<T>): Promise<T> {
    const request = { round: this.clock.round };
    this.#requests.add(request);
    return work.finally(() => {
      this.#requests.delete(request);
      this.#schedule();
    });
  }

  #schedule(): void {
    this.#stopTimer?.();
    if (this.#isScheduled || this.#entries.size === 0) return;
    this.#isScheduled = true;
    // The handler reacts to the last result first.
    void nextTask().then(() => {
      this.#isScheduled = false;
      if (this.#holds === 0 && !this.#isSending) this.#sendAwaited();
    });
  }

  #sendAwaited(): void {
    // The first wait for a signal gets it, and one of an earlier round may have lost unnoticed.
    const listed = [...this.#entries]
      .filter(({ demand }) => !demand.hasLost)
      .sort((first, second) => second.demand.round - first.demand.round);
    const latest = listed.find(({ demand }) => demand.uses.length > 0)?.demand.round;
    if (latest === undefined || [...this.#requests].some(({ round }) => round > latest)) return;
    if (latest === this.clock.round || listed.every(({ wasDoubted }) => wasDoubted)) {
      this.sending = this.#finishOne(listed);
      return;
    }
    this.#stopTimer = after(DOUBT_SECONDS, () => {
      for (const entry of listed) entry.wasDoubted = true;
      this.#schedule();
    });
  }

  async #finishOne(listed: Entry[]): Promise<void> {
    this.#isSending = true;
    let ended = listed;
    try {
      const step = await this.send(listed);
      ended = listed.filter(({ name }) => name === step.name);
      ended[0]?.resolve(step);
    } catch (error) {
      for (const { reject } of listed) reject(error);
    }
    for (const entry of ended) this.#entries.delete(entry);
    this.#isSending = false;
    this.#schedule();
  }
}
