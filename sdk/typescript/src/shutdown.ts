// The steps in which a worker stops.

import { RetryLater } from "./errors.js";
import { after } from "./waiting.js";

/** The time that requests have after the handlers were cancelled. Commits have half of it. */
const REQUEST_SECONDS = 2;

/** Has a signal for each kind of work. They are aborted in this order. */
export class Shutdown {
  readonly #polls = new AbortController();
  readonly #handlers = new AbortController();
  readonly #commits = new AbortController();
  readonly #requests = new AbortController();
  /** No new poll begins. */
  readonly polls = this.#polls.signal;
  /** The reason of these two is the error with which a message is returned. */
  readonly handlers = this.#handlers.signal;
  readonly commits = this.#commits.signal;
  readonly requests = this.#requests.signal;
  readonly #timers: (() => void)[] = [];
  #runs = 0;

  /** Notes that the worker runs, until the returned function is called. */
  enter(): () => void {
    this.#runs += 1;
    return () => {
      if (--this.#runs > 0 || !this.polls.aborted) return;
      for (const cancel of this.#timers.splice(0)) cancel();
      this.#endRequests();
    };
  }

  /** Begins the grace time, or ends it if it has begun. */
  advance(graceSeconds: number): void {
    const isFirst = !this.polls.aborted;
    this.#polls.abort();
    if (this.#runs === 0 || this.handlers.aborted) return;
    if (isFirst) this.#timers.push(after(graceSeconds, () => this.advance(0)));
    else this.cancel(new RetryLater(0), REQUEST_SECONDS);
  }

  /** Cancels the handlers of a running worker, and ends all of its requests within this time. */
  cancel(reason: Error, seconds: number): void {
    this.#polls.abort();
    this.#handlers.abort(reason);
    this.#timers.push(
      after(seconds / 2, () => this.#commits.abort(reason)),
      after(seconds, () => this.#endRequests()),
    );
  }

  #endRequests(): void {
    this.#requests.abort(new Error("the worker is out of time"));
  }
}
