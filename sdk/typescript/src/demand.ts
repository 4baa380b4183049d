// Notes when a handler uses the promise of a step or a wait.
//
// A use is a call of `then`, or an `await`, which calls no `then` but reads the `constructor`.

import { isExpected } from "./rejections.js";

type Callback<A, R> = ((value: A) => R | PromiseLike<R>) | null | undefined;

/** The uses of one call. A round is the number of steps and waits that have returned. */
export class Demand {
  readonly calledRound: number;
  /** The round of the last use of its promise, or of one that is derived from it. */
  usedRound: number | undefined;
  onUse = (): void => undefined;
  /** Rejects its promise at once. */
  reject: ((error: unknown) => void) | undefined;

  constructor(private readonly clock: { readonly round: number }) {
    this.calledRound = clock.round;
  }

  noteUse(): void {
    this.usedRound = this.clock.round;
    this.onUse();
  }
}

/**
 * A promise that notes its uses, and can be awaited after an expected rejection. Other errors stay
 * unhandled, so that a forgotten `await` does not lose the writes of a step silently.
 */
export class Watched<T> extends Promise<T> {
  readonly #demand: Demand;
  #isSubscribing = false;

  static {
    Reflect.defineProperty(this.prototype, "constructor", {
      get(this: object) {
        if (#demand in this && !this.#isSubscribing) this.#demand.noteUse();
        return Promise;
      },
    });
  }

  constructor(source: Promise<T>, demand: Demand) {
    let settle: [(value: T) => void, (error: unknown) => void] | undefined;
    super((...both) => void (settle = both));
    this.#demand = demand;
    const reject = (error: unknown): void => {
      if (isExpected(error)) void this.#subscribe(undefined, () => undefined);
      settle?.[1](error);
    };
    demand.reject ??= reject;
    source.then(settle?.[0], reject);
  }

  override then<A = T, B = never>(
    onValue?: Callback<T, A>,
    onError?: Callback<unknown, B>,
  ): Promise<A | B> {
    this.#demand.noteUse();
    return new Watched(this.#subscribe(onValue, onError), this.#demand);
  }

  #subscribe<A, B>(onValue: Callback<T, A>, onError: Callback<unknown, B>): Promise<A | B> {
    this.#isSubscribing = true;
    const derived = super.then(onValue, onError);
    this.#isSubscribing = false;
    return derived;
  }
}
