// One wait for a new token, which several requests can share.

import { AuthenticationError, DuetError, Unavailable } from "./errors.js";
import { describe } from "./failure.js";
import type { User } from "./user.js";
import { abortable, now } from "./waiting.js";

/** A request that waits for a token. */
export interface Waiter {
  signal?: AbortSignal;
  /** True for workers and subscriptions, which must outlast a failure of the token function. */
  isBackground?: boolean;
}

/** There is no token now, but there may be one later. Calls of the program throw its `cause`. */
export class NoToken extends Unavailable {
  constructor(
    cause: unknown,
    readonly obstacle: "function" | "signedOut" | "cluster",
  ) {
    super(`cannot get a token: ${describe(cause)}`, "NO_TOKEN", { retryable: true });
    this.cause = cause;
  }
}

/** Returns the error of a renewal for one of the requests that share it. */
export function withOutcome(error: unknown, maybeApplied: boolean): unknown {
  if (error instanceof NoToken) return new NoToken(error.cause, error.obstacle);
  if (error instanceof DuetError) {
    const Class = error.constructor as typeof DuetError;
    const { message, code, reason, retryable } = error;
    return new Class(message, code, { reason, retryable, maybeApplied });
  }
  if (!maybeApplied) return error;
  const message = `cannot get a token: ${describe(error)}`;
  return new AuthenticationError(message, "MISSING_AUTHORIZATION", { maybeApplied, cause: error });
}

/** The time after which a token function that has not returned is called again. It doubles. */
const PATIENCE_SECONDS = 3;
const PATIENCE_MAX_SECONDS = 60;

/** A renewal lasts until it has a result, or until no request waits for it. */
export class Renewal {
  readonly #end = new AbortController();
  readonly #result: Promise<User>;
  #start = (): void => undefined;
  #waiters = 0;
  #patienceSeconds = PATIENCE_SECONDS;
  #startedAt = now();

  /** If `obtain` `mayHang`, it is called again for background work, and the first result counts. */
  constructor(
    obtain: (signal: AbortSignal) => Promise<User>,
    private readonly mayHang: boolean,
  ) {
    this.#result = new Promise((resolve, reject) => {
      this.#start = () => void obtain(this.#end.signal).then(resolve, reject);
    });
    this.#start();
  }

  get isOver(): boolean {
    return this.#end.signal.aborted;
  }

  async wait({ signal, isBackground }: Waiter): Promise<User> {
    const timer = isBackground && this.mayHang ? setInterval(this.#insist, 250) : undefined;
    this.#waiters += 1;
    try {
      return await abortable(this.#result, signal);
    } catch (error) {
      signal?.throwIfAborted();
      throw withOutcome(error, false);
    } finally {
      clearInterval(timer);
      if (--this.#waiters === 0) this.#end.abort();
    }
  }

  readonly #insist = (): void => {
    if (now() < this.#startedAt + this.#patienceSeconds) return;
    this.#startedAt = now();
    this.#patienceSeconds = Math.min(2 * this.#patienceSeconds, PATIENCE_MAX_SECONDS);
    this.#start();
  };
}
