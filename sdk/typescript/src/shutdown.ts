// The steps in which a worker stops.

import { RetryLater } from "./errors.js";
import { after } from "./waiting.js";

/** The time that commits, and all other requests, have after the handlers were cancelled. */
const COMMIT_SECONDS = 1;
const REQUEST_SECONDS = 2;

/** Has a signal for each kind of work. They are aborted in this order. */
export class Shutdown {
  readonly #polls = new AbortController();
  readonly #handlers = new AbortController();
  readonly #commits = new AbortController();
  readonly #requests = new AbortController();
  /** No new poll begins. */
  readonly polls = this.#polls.signal;
  /** The reason of these two returns a message without counting the attempt. */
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
    if (isFirst) {
      this.#timers.push(after(graceSeconds, () => this.advance(0)));
      return;
    }
    this.#handlers.abort(new RetryLater(0));
    this.#timers.push(
      after(COMMIT_SECONDS, () => this.#commits.abort(new RetryLater(0))),
      after(REQUEST_SECONDS, () => this.#endRequests()),
    );
  }

  #endRequests(): void {
    this.#requests.abort(new Error("the worker is out of time"));
  }
}
