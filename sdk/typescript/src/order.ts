// Makes concurrent steps and waits return in the same order in each run of a handler.

import { nextTask } from "./waiting.js";

/** Stores records one at a time, and returns them one at a time in their stored order. */
export class Order {
  /** The number of calls that have returned. */
  round = 0;
  /** The calls that can return, with the positions of their records. */
  readonly #ready: { position: number; resume: () => void }[] = [];
  #storing: Promise<unknown> = Promise.resolve();

  /** Sends a request after the earlier ones have ended, so that the cluster has the same order. */
  store<T>(request: () => Promise<T>): Promise<T> {
    const stored = this.#storing.then(request);
    this.#storing = stored.catch(() => undefined);
    return stored;
  }

  /** Resolves when no earlier record can return. New records have no position, and come last. */
  turn(position = Number.MAX_SAFE_INTEGER): Promise<void> {
    return new Promise((resume) => {
      if (this.#ready.push({ position, resume }) === 1) void this.#resumeAll();
    });
  }

  async #resumeAll(): Promise<void> {
    while (this.#ready.length > 0) {
      // The handler reacts to the previous result first, and may ask for an earlier record.
      await nextTask();
      this.#ready.sort((first, second) => first.position - second.position);
      this.#ready.shift()?.resume();
    }
  }
}
