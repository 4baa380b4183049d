// Finds out whether a handler still awaits a promise, or whether that has lost a race.
//
// `Promise.race` and `any` pass the same `resolve` to the `then` of each member, and `race`
// and `all` the same `reject`. Once one has been called, the other members no longer matter.
// `await` calls no `then`, but it reads the `constructor` of the promise.

import { isExpected } from "./rejections.js";

type Callback<A, R> = ((value: A) => R | PromiseLike<R>) | null | undefined;

/** An `await`, or a call of `then`. */
interface Use {
  /** The demand for its outcome. */
  next: Demand;
  /** Those of its callbacks that settle another promise. */
  settlers: object[];
  isCatch?: boolean;
}

const calledSettlers = new WeakSet<object>();
/** By the `reject` of a `Promise.all`, the round in which it has last got a member's value. */
const progressRounds = new WeakMap<object, number>();

/** Tests for the engine's own `resolve` and `reject`, of which only the first call counts. */
function isSettler(callback: unknown): callback is object {
  if (typeof callback !== "function" || callback.name !== "") return false;
  return Function.prototype.toString.call(callback).includes("[native code]");
}

/** The uses of one promise. A round is the number of steps and waits that have returned. */
export class Demand {
  readonly uses: Use[] = [];
  /** Called at each use of the promise, or of one that is derived from it. */
  onUse = (): void => undefined;
  /** The engine's function that resolves the promise. */
  resolve: object | undefined;
  readonly #firstRound: number;

  constructor(readonly clock: { readonly round: number }) {
    this.#firstRound = clock.round;
  }

  /** The latest round in which the handler has asked for the result, or -1 if it has lost. */
  get round(): number {
    // A `catch` that only silences the promise must not keep it in its race.
    const uses = this.uses.filter(({ isCatch, next }) => !isCatch || next.uses.length > 0);
    if (uses.length === 0) return this.#firstRound;
    return uses.reduce((latest, { next, settlers }) => {
      if (settlers.some((each) => calledSettlers.has(each))) return latest;
      return Math.max(latest, next.round, ...settlers.map((it) => progressRounds.get(it) ?? -1));
    }, -1);
  }

  get hasLost(): boolean {
    return this.round < 0;
  }

  /** The functions that resolve the promise, and those that get its outcome. */
  get resolvers(): object[] {
    const later = this.uses.flatMap(({ next, settlers }) => [
      ...settlers.slice(0, 1),
      ...next.resolvers,
    ]);
    return this.resolve ? [this.resolve, ...later] : later;
  }

  /** Notes a use, and returns the demand for its outcome. */
  add(use: Omit<Use, "next">): Demand {
    const next = new Demand(this.clock);
    next.onUse = () => this.onUse();
    this.uses.push({ ...use, next });
    this.onUse();
    return next;
  }
}

/**
 * A promise that notes its uses, and can be awaited after an expected rejection. Other errors stay
 * unhandled, so that a forgotten `await` does not lose the writes of a step silently.
 */
export class Watched<T> extends Promise<T> {
  readonly #demand: Demand;
  #isSubscribing = false;
  /** True if the last use is a read of `constructor` in this microtask. */
  #wasRead = false;

  static {
    // With any other constructor, `Promise.race` would wrap the promise instead of calling `then`.
    Reflect.defineProperty(this.prototype, "constructor", {
      get(this: object) {
        if (#demand in this) this.#noteRead();
        return Promise;
      },
    });
  }

  constructor(source: Promise<T>, demand: Demand) {
    super((resolve, reject) => void source.then((demand.resolve = resolve), reject));
    this.#demand = demand;
    source.catch((error: unknown) => {
      if (isExpected(error)) void this.#subscribe(undefined, () => undefined);
    });
  }

  override then<A = T, B = never>(
    onValue?: Callback<T, A>,
    onError?: Callback<unknown, B>,
  ): Promise<A | B> {
    const demand = this.#demand;
    const settlers = [onValue, onError as unknown].filter(isSettler);
    // `Promise.race`, its relatives and `finally` also read the constructor first.
    if (this.#wasRead && settlers.length === 2) demand.uses.pop();
    this.#wasRead = false;
    const noting = <V, R>(callback: Callback<V, R>): Callback<V, R> => {
      if (!isSettler(callback)) return callback;
      return (value) => {
        calledSettlers.add(callback);
        for (const each of settlers) progressRounds.set(each, demand.clock.round);
        return callback(value);
      };
    };
    const derived = this.#subscribe(noting(onValue), noting(onError));
    return new Watched(derived, demand.add({ settlers, isCatch: !onValue }));
  }

  #subscribe<A, B>(onValue: Callback<T, A>, onError: Callback<unknown, B>): Promise<A | B> {
    this.#isSubscribing = true;
    const derived = super.then(onValue, onError);
    this.#isSubscribing = false;
    return derived;
  }

  #noteRead(): void {
    if (this.#isSubscribing) return;
    this.#demand.add({ settlers: [] });
    this.#wasRead = true;
    queueMicrotask(() => (this.#wasRead = false));
  }
}
