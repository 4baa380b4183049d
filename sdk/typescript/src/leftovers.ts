// Keeps a wait that has lost a race without `job.race` from leaving its job waiting for ever.
//
// A wait that has outlived the result of another call can be part of a `Promise.all`, or be left
// over from a `Promise.race`. No promise shows which. So the run ends before such a wait is sent:
// the waits are rejected one at a time, and the first one that the handler awaits ends the handler.

import type { Demand } from "./demand.js";
import { LeaseLost } from "./errors.js";
import { chainOf } from "./failure.js";
import type { Lease, Wait } from "./lease.js";
import { expectRejection } from "./rejections.js";
import { abortable, after } from "./waiting.js";

/** The time that a handler has for its `catch` and `finally` blocks. */
const END_MAX_SECONDS = 60;
/** This many calls fail without a pause, so that a handler that catches them still ends at once. */
const PROMPT_FAILURES_MAX = 1000;
const MARK = "left:";
const REPAIR = "race waits with job.race, and then REDRIVE the job";

/** An unfinished wait, or the members of a race. The first that finishes ends them all. */
export interface Pending {
  waits: Wait[];
  demand: Demand;
}

/** The unfinished waits, in the order of their calls, if one of them has outlived a result. */
export interface Outlived {
  pending: Pending[];
  /** A task for each wait. They follow the current one directly, without other work between them. */
  turns: Promise<void>[];
}

/** The end of the run of a handler or a tool, some of whose waits have outlived a result. */
export class Ending {
  /** The error of the time after the last rejection. */
  readonly #lateError = waitingError();
  #error = this.#lateError;
  /** The waits in the order of their rejection. A conflict must not hide behind an awaited wait. */
  readonly #suspects: Pending[];
  readonly #errors: Error[];
  #failures = 0;

  /** `pending` is in the order of the calls, and `round` is the number of results so far. */
  constructor(
    private readonly lease: Lease,
    private readonly pending: Pending[],
    private readonly round: number,
  ) {
    const conflicting = pending.filter((each) => this.#conflictOf(each) !== undefined);
    this.#suspects = [...new Set([...conflicting, ...pending])];
    this.#errors = pending.map(waitingError);
  }

  /**
   * Ends `running`, and returns the waits to send. They include a mark for each wait for a signal
   * that the handler does not await. Throws if the job could then wait for a leftover wait.
   */
  async waitsToSend(running: Promise<unknown>, turns: Promise<void>[]): Promise<Wait[]> {
    const awaited = this.#suspects[await this.#firstAwaited(running, turns)];
    const passed = this.#suspects.slice(0, awaited && this.#suspects.indexOf(awaited));
    const round = awaited?.demand.calledRound ?? this.round;
    const left = passed.filter(({ demand }) => demand.calledRound < round);
    const conflict = passed.map((each) => this.#conflictOf(each)).find((it) => it !== undefined);
    if (conflict !== undefined) throw conflictError(conflict);
    if (left.length === this.pending.length) {
      const wait = `"${left[0]?.waits[0]?.name}"`;
      throw new Error(
        `the handler has gone on while ${wait} is left over, so the job could wait for ever; ${REPAIR}`,
      );
    }
    const marks = left
      .flatMap(({ waits }) => waits.filter((wait) => wait.signal !== undefined))
      .map(({ name }) => ({ name: markOf(name), signal: MARK }));
    return [...this.pending.flatMap(({ waits }) => waits), ...marks];
  }

  /** Throws the error of a method of the job. It also aborts `job.signal`. */
  refuse(): never {
    this.lease.interrupt(this.#lateError);
    throw this.#error;
  }

  /** Returns true if one more call of the job's methods may fail without a pause. */
  takePromptFailure(): boolean {
    return (this.#failures += 1) <= PROMPT_FAILURES_MAX;
  }

  /** Returns the position of the suspect whose rejection has ended `running`, or else -1. */
  async #firstAwaited(running: Promise<unknown>, turns: Promise<void>[]): Promise<number> {
    const ended = running
      .then(() => [], chainOf)
      .then((chain) => [...chain, this.#error].map((it) => this.#errors.indexOf(it as Error)))
      .then((positions) => positions.find((at) => at >= 0) ?? -1);
    for (const [at, { demand }] of this.#suspects.entries()) {
      this.#error = this.#errors[at] as Error;
      demand.reject?.(this.#error);
      await turns[at];
    }
    // An earlier abort could end the handler, and would pass for a reaction to a wait.
    this.#error = this.#lateError;
    this.lease.interrupt(this.#lateError);
    const { promise: late, resolve } = Promise.withResolvers<number>();
    const stopTimer = after(END_MAX_SECONDS, () => resolve(-1));
    return abortable(Promise.race([ended, late]), this.lease.signal).finally(stopTimer);
  }

  /** Returns a signal that this wait could take from one that is used after a later result. */
  #conflictOf(earlier: Pending): string | undefined {
    const { calledRound } = earlier.demand;
    const own = earlier.waits.flatMap(({ signal }) => signal ?? []);
    if (own.length === 0) return undefined;
    const takes = ({ signal }: Wait): boolean => signal !== undefined && own.includes(signal);
    return this.pending
      .slice(this.pending.indexOf(earlier) + 1)
      .find(({ waits, demand }) => (demand.usedRound ?? 0) > calledRound && waits.some(takes))
      ?.waits.find(takes)?.signal;
  }
}

/** Returns the name of the record which says that the handler has not awaited this wait. */
export function markOf(wait: string): string {
  return MARK + wait;
}

export function isMark(name: string): boolean {
  return name.startsWith(MARK);
}

export function conflictError(signal: string): Error {
  return new Error(
    `an earlier wait for "${signal}" is left over, and could take the signal of a later one; ${REPAIR}`,
  );
}

function waitingError(): Error {
  const error = new LeaseLost("the job waits, and its handler runs again afterwards", "LEASE_LOST");
  expectRejection(error);
  return error;
}
