// The steps and waits of one run of a handler.

import { checkedSize, resultsOf, type Child } from "./children.js";
import { Demand, Watched } from "./demand.js";
import { DuetError, LeaseLost, RetryLater, WaitTimeout } from "./errors.js";
import type { Lease, Step, Wait } from "./lease.js";
import { conflictError, Ending, isMark, markOf } from "./leftovers.js";
import { baseOf, finished, hasAny, Names, type CallNames } from "./names.js";
import { Order } from "./order.js";
import { asyncStorage, type AsyncStorage } from "./platform.js";
import type { Member } from "./race.js";
import { expectRejection } from "./rejections.js";
import { byteLength, resultJson } from "./results.js";
import type { WorkSpan } from "./spans.js";
import { strictJson } from "./values.js";
import { after, nextTask, onAbort } from "./waiting.js";
import { Waits } from "./waits.js";
import { Writes } from "./writes.js";

/** What `db.signal` has sent. */
export interface Signal<T = unknown> {
  value: T;
  /** The user who has sent it. */
  sender: string;
}

/** A call of a step's function. */
interface Call {
  steps: Steps;
  name: string;
  writes: Writes;
  /** Set if the function can have steps and waits of its own. */
  scope?: Scope;
  /** True if the function or its commit has failed. */
  hasFailed?: boolean;
}

/** The record that has ended a call, and for a race the position of its member. */
interface Finished {
  step: Step;
  at: number;
}

/** Does the work of a step, and stores its record under this name. */
type MakeStep = (name: string, span: WorkSpan) => Promise<Step>;

/** The steps and waits of a handler, or those inside one step. */
class Scope {
  /** The steps that have failed and have not succeeded since, the latest last. */
  readonly failed = new Set<string>();
  /** The steps whose functions run or commit. */
  readonly running = new Set<Promise<unknown>>();
  /** Settles when all steps that have been called have returned. */
  earlierSteps: Promise<unknown> | undefined;

  constructor(
    readonly prefix: string,
    readonly waits: Waits,
  ) {}
}

/** The time that running steps have after their handler has failed. Then they are aborted. */
const SIBLINGS_MAX_SECONDS = 60;
/** The step with the time at which a job has first met the limit on unfinished descendants. */
const FULL_FAMILY_STEP = "spawn:limit";
/** The job returns for this long at no cost in attempts. Then it is given up. */
const FULL_FAMILY_MAX_SECONDS = 3600;
const FULL_FAMILY_DELAY_MAX_SECONDS = 60;

/**
 * Holds the call of a step, or in the rest of a handler its `Steps`. All jobs share it, because each
 * storage makes every promise of the process slower.
 */
let shared: AsyncStorage<Call | Steps> | undefined;

/** Gives steps and waits their names, and returns the stored results of earlier runs. */
export class Steps {
  readonly #storage = (shared ??= asyncStorage<Call | Steps>());
  /** Without a storage, steps take turns, and whatever happens during one belongs to it. */
  #onlyCall: Call | undefined;
  #runningCalls = 0;
  readonly #names = new Names();
  /** The signals that leftover waits have taken, with the rounds that their results have begun. */
  readonly #takenSignals = new Map<string, number>();
  #ending: Ending | undefined;
  readonly #order = new Order();
  readonly #root: Scope;
  #hasFinishedWait = false;
  /** The size of the results of all runs, once this one has needed it. */
  #resultBytes: number | undefined;
  /** Set once the handler has failed, after which no step or wait begins. */
  #refusal: Error | undefined;
  #stored: Promise<Step[]> | undefined;

  constructor(
    private readonly lease: Lease,
    /** Throws once the handler has ended, or the lease. */
    private readonly checkRunning: () => void,
  ) {
    this.#root = this.#newScope();
    if (lease.message.has_steps === false) this.#stored = Promise.resolve([]);
  }

  /** Calls a handler, so that its own writes can be told from those that have missed their step. */
  async runHandler(handler: () => unknown): Promise<unknown> {
    try {
      return await this.#runScope(this.#root, () =>
        this.#storage ? this.#storage.run(this, handler) : handler(),
      );
    } catch (error) {
      this.#refusal = new LeaseLost("the handler has failed, so no step begins", "LEASE_LOST");
      expectRejection(this.#refusal);
      await this.#finishRunning(this.#root);
      await this.postpone(error);
      throw error;
    } finally {
      this.#root.waits.close();
    }
  }

  /**
   * Throws a RetryLater if this is the error of a full family, but only for an hour from the first
   * one. Waiting parents count towards that limit too, so it may never pass.
   */
  async postpone(error: unknown): Promise<void> {
    const isOfLimit = this.lease.rejecting.has(error as object);
    if (!isOfLimit || (error as DuetError).reason !== "UNFINISHED_DESCENDANTS") return;
    if (this.lease.interrupted.aborted) return;
    const time = Math.floor(Date.now() / 1000);
    const commit = (): Promise<void> =>
      this.lease.storeStep(FULL_FAMILY_STEP, String(time), new Writes(), this.lease.span);
    try {
      const first =
        finished(await this.stored(), [FULL_FAMILY_STEP]) ??
        (await this.#order.store(() => this.#store(FULL_FAMILY_STEP, String(time), commit)));
      const seconds = time - Number(first.result);
      const left = FULL_FAMILY_MAX_SECONDS - seconds;
      const delay = Math.min(Math.max(seconds / 4, 1), FULL_FAMILY_DELAY_MAX_SECONDS, left);
      if (left > 0) throw new RetryLater(delay);
    } catch (failure) {
      // Without room for the step, the hour could not end.
      if (!isTooLarge(failure)) throw failure;
    }
  }

  /** Returns the promise of a step or a wait for the handler. `demand` gets its uses. */
  watched<T>(start: (demand: Demand) => Promise<T>): Promise<T> {
    const demand = new Demand(this.#order);
    return new Watched(start(demand), demand);
  }

  /** Throws once the run ends for a wait, although that may not have been sent yet. */
  checkNotEnding(): void {
    this.#ending?.refuse();
  }

  /** Notes a query or a stream, which a wait that has outlived a result must not interrupt. */
  during<T>(work: Promise<T>): Promise<T> {
    if (this.#ending) work.catch(() => undefined);
    this.checkNotEnding();
    return (this.#call?.scope ?? this.#root).waits.during(work);
  }

  /** Returns the step from whose function it is called, if there is one. */
  currentStep(): Pick<Call, "hasFailed" | "writes"> | undefined {
    return this.#call;
  }

  /** Returns the writes of the step from whose function it is called, if there is one. */
  currentWrites(): Writes | undefined {
    const call = this.#call;
    // A write that missed its step would be lost at the next wait or failure.
    if (!call && this.#runningCalls > 0 && this.#storage?.getStore() !== this) {
      throw new TypeError(
        "job.write was called from outside of the handler while a step runs, so it is unknown " +
          "whether it belongs to the step; wrap the callback in AsyncResource.bind",
      );
    }
    if (!call?.writes.isClosed) return call?.writes;
    const message = `the step "${call.name}" has returned, so this write is not committed`;
    throw new LeaseLost(`${message}; await the work in the step`, "LEASE_LOST");
  }

  /**
   * Returns the stored result of a step, or else calls `work` and stores its result. With `nests`,
   * `work` can have steps and waits, which are named under this one.
   */
  async step(base: string, work: () => unknown, nests = false): Promise<unknown> {
    const { step } = await this.#step(base, (name, span) => {
      const call: Call = { steps: this, name, writes: new Writes() };
      if (nests) call.scope = this.#newScope(call);
      return this.#callAndStore(call, work, span).catch((error: unknown) => {
        call.hasFailed = true;
        throw error;
      });
    });
    return step.result;
  }

  /** Appends a child, unless an earlier run has done so. */
  async spawn(base: string, topic: string, group: string, value: unknown): Promise<Child> {
    const subject = `the payload of the child "${base}"`;
    let payload: string;
    try {
      payload = checkedSize(strictJson(value, subject), subject);
    } catch (error) {
      this.lease[error instanceof RangeError ? "rejecting" : "incurable"].add(error as Error);
      throw error;
    }
    const { step } = await this.#step(base, (name, span) => {
      const commit = (): Promise<void> => this.lease.spawn(name, { topic, group, payload }, span);
      return this.#order.store(() => this.#store(name, "null", commit));
    }).catch(this.#rejectAtLimit);
    return { name: step.name };
  }

  async join(names: string[], seconds: number, demand: Demand): Promise<unknown[]> {
    if (names.length === 0) return [];
    const wait = { name: "", children: names, seconds };
    const { step } = await this.#wait([wait], demand).catch(this.#rejectAtLimit);
    if (step.state !== "timed_out") return resultsOf(names, step);
    throw new WaitTimeout("the children have not finished in time");
  }

  async race(name: string, members: Member[], demand: Demand): Promise<unknown> {
    const waiting = this.#wait(members, demand, name);
    const hasChildren = members.some(({ children }) => children);
    const { step, at } = await (hasChildren ? waiting.catch(this.#rejectAtLimit) : waiting);
    // An adopted wait can have a timeout of its own, for which the first time of the race stands.
    const timed = members.filter(({ seconds }) => seconds !== undefined);
    const isOwnTimeout = step.state === "timed_out" && !timed.includes(members[at] as Member);
    const member = isOwnTimeout ? timed[0] : members[at];
    if (!member) throw new WaitTimeout(`the wait "${step.name}" has timed out`);
    const { name: winner, signal, children } = member;
    if (children) return { name: winner, value: resultsOf(children, step) };
    return { name: winner, value: signal === undefined ? undefined : signalOf(step) };
  }

  readonly #rejectAtLimit = (error: unknown): never => {
    if (isTooLarge(error)) this.lease.rejecting.add(error);
    throw error;
  };

  /** Returns the stored record of a step, or else calls `make` once the step may begin. */
  #step(base: string, make: MakeStep): Promise<Finished> {
    const scope = this.#scopeFor(base);
    const earlier = this.#storage ? undefined : scope.earlierSteps;
    const names = this.#names.forStep(scope.prefix + base);
    const step = this.#once(scope, names, undefined, async ([name = base], stored) => {
      // The SDK of f516a101 has waited before this step, so the wait has won their race.
      if (!this.#hasFinishedWait) scope.waits.finishNow(wokenBy(stored));
      await scope.waits.sending;
      // The handler reacts to their results first, or its calls would count as inside this step.
      await earlier?.then(nextTask);
      if (this.lease.stopsBetweenSteps && this.lease.isWorkerStopping()) {
        await Promise.allSettled(scope.running);
        // As at a wait, a handler that catches this must not go on without the step.
        if (!this.lease.isCancelled) this.lease.cancel(new RetryLater(0));
      }
      this.#checkNew();
      const running = this.#run(name, make);
      scope.running.add(running);
      return running.finally(() => scope.running.delete(running));
    });
    scope.earlierSteps = Promise.allSettled([scope.earlierSteps, step]).then(() => undefined);
    return step;
  }

  async waitFor(signal: string, seconds: number, demand: Demand): Promise<Signal> {
    const { step } = await this.#wait([{ name: "", signal, seconds }], demand);
    if (step.state !== "timed_out") return signalOf(step);
    throw new WaitTimeout(`the signal "${signal}" has not arrived in time`);
  }

  async sleep(seconds: number, demand: Demand): Promise<void> {
    await this.#wait([{ name: "", seconds }], demand);
  }

  get #call(): Call | undefined {
    const call = this.#storage?.getStore() ?? this.#onlyCall;
    return call instanceof Steps || call?.steps !== this ? undefined : call;
  }

  /** Waits for the only member, or for the first member of a race. */
  async #wait(members: Member[], demand: Demand, race?: string): Promise<Finished> {
    const first = members[0] as Member;
    const scope = this.#scopeFor(race === undefined ? baseOf(first) : `race:${race}`);
    // A run in which the failed step succeeds may skip this wait.
    const failed = [...scope.failed].at(-1);
    const prefix = failed === undefined ? scope.prefix : `${failed}/`;
    const takeNames = (stored: Step[]): CallNames =>
      race === undefined
        ? this.#names.forWait(prefix, first, stored)
        : this.#names.forRace(prefix, race, members, stored);
    const [{ earlierSteps }, owner] = [scope, this.#call];
    const currentStep = (): Writes | undefined =>
      this.#storage && this.#call !== owner ? this.#call?.writes : undefined;
    const missed = this.#missedSignal(members);
    const add = (names: string[]): Promise<Step> => {
      if (missed !== undefined) this.#endRun(conflictError(missed));
      const waits = members.map((member, at) => waitOf(names[at] as string, member));
      return scope.waits.add(waits, demand, { earlierSteps, currentStep });
    };
    const result = await this.#once(scope, takeNames, demand, add);
    const [{ step, at }, { round }] = [result, this.#order];
    const { signal } = members[at] as Member;
    const hasOutlived = demand.calledRound + 1 < round;
    if (signal !== undefined && step.state === "signalled" && hasOutlived) {
      if (hasAny(await this.stored(), [markOf(step.name)])) this.#takenSignals.set(signal, round);
    }
    return result;
  }

  /** Returns a signal of these new waits that a leftover wait has taken. */
  #missedSignal(members: Member[]): string | undefined {
    const signals = members.flatMap(({ signal }) => signal ?? []);
    // Code that reacts to a signal by waiting for it again has not missed it.
    const seen = signals.filter((each) => this.#takenSignals.get(each) === this.#order.round);
    for (const signal of seen) this.#takenSignals.delete(signal);
    return signals.find((each) => this.#takenSignals.has(each));
  }

  /** Runs a handler or a tool. If one of its waits has outlived a result, the run ends here. */
  async #runScope({ waits }: Scope, work: () => unknown): Promise<unknown> {
    const running = new Promise((resolve) => resolve(work()));
    const outlived = await Promise.race([running.then(() => undefined), waits.outlived.promise]);
    if (!outlived) return running;
    this.#ending = new Ending(this.lease, outlived.pending, this.#order.round);
    const listed = await this.#ending
      .waitsToSend(running, outlived.turns)
      .catch((error: unknown) => this.#endRun(error as Error));
    const stored = await this.stored();
    const isNew = ({ name }: Wait): boolean => !(isMark(name) && hasAny(stored, [name]));
    // If a wait is over already, the next run gets its result.
    const reason = await this.#send(listed.filter(isNew)).then(
      () => new RetryLater(0),
      (error: unknown) => error,
    );
    this.lease.cancel(reason);
    throw reason;
  }

  /** Fails the run until its code is repaired, even if the handler catches the error. */
  #endRun(error: Error): never {
    this.lease.incurable.add(error);
    this.lease.cancel(error);
    throw error;
  }

  #newScope(call?: Call): Scope {
    const waits = new Waits(this.#order, this.lease.interrupted, (listed) => {
      this.#checkNew();
      if (!call?.writes.isClosed) return this.#send(listed);
      throw new LeaseLost(`the step "${call.name}" has returned before its wait`, "LEASE_LOST");
    });
    return new Scope(call ? `${call.name}/` : "", waits);
  }

  async #send(waits: Wait[]): Promise<Step> {
    // A wait that has woken the job uses up its signal even if this run skips it. Otherwise a later
    // one would get that. A stored wait keeps its signal and deadline, whatever the options are.
    const skipped = (this.#hasFinishedWait ? [] : lastWaits(await this.stored()))
      .filter(({ name }) => !this.#names.has(name) && !isMark(name))
      .map(({ name }) => ({ name, timeoutMs: 0 }));
    const step = await this.#order.store(() => this.lease.wait([...skipped, ...waits]));
    this.#hasFinishedWait = true;
    return step;
  }

  /**
   * Returns the earliest finished record of a call, which `make` stores if needed. Only a wait has a
   * `demand`, and it gets its names once the stored records are read.
   */
  async #once(
    scope: Scope,
    naming: CallNames | ((stored: Step[]) => CallNames),
    demand: Demand | undefined,
    make: (names: string[], stored: Step[]) => Promise<Step>,
  ): Promise<Finished> {
    let { taken, records } = typeof naming === "function" ? { taken: [], records: [] } : naming;
    const stepName = taken[0];
    scope.waits.hold();
    try {
      this.checkRunning();
      const stored = await this.stored();
      if (typeof naming === "function") ({ taken, records } = naming(stored));
      this.checkRunning();
      let step = finished(stored, records);
      const position = step && stored.indexOf(step);
      if (!step) this.#checkNew();
      step ??= await make(records, stored);
      await this.#order.turn(position);
      // A query has delayed this wait in the run that has stored it, so it does so in each run.
      for (let change; (change = demand && scope.waits.heldBack(demand));) {
        await change;
        await this.#order.turn(position);
      }
      if (stepName !== undefined) scope.failed.delete(stepName);
      return { step, at: records.indexOf(step.name) };
    } catch (error) {
      // The handler can end before it has awaited this call.
      if (demand ? error instanceof LeaseLost : this.#refusal) expectRejection(error);
      // This also keeps a loop that catches everything from blocking the event loop.
      if (!this.#ending?.takePromptFailure()) await this.#order.turn();
      if (stepName !== undefined) {
        scope.failed.delete(stepName);
        scope.failed.add(stepName);
      }
      this.#names.free(taken);
      throw error;
    } finally {
      this.#order.round += 1;
      scope.waits.release();
    }
  }

  /** Throws if no further step or wait may begin. */
  #checkNew(): void {
    this.checkRunning();
    this.lease.interrupted.throwIfAborted();
    if (this.#refusal) throw this.#refusal;
  }

  /** Lets the running steps commit, so that the next attempt need not repeat them. */
  async #finishRunning({ running }: Scope): Promise<void> {
    if (running.size === 0) return;
    const cleanups: (() => void)[] = [];
    await new Promise<unknown>((end) => {
      cleanups.push(after(SIBLINGS_MAX_SECONDS, () => end(undefined)));
      cleanups.push(onAbort(this.lease.signal, end));
      void Promise.allSettled(running).then(end);
    });
    for (const cleanup of cleanups) cleanup();
  }

  #scopeFor(name: string): Scope {
    const outer = this.#call;
    if (outer?.scope) return outer.scope;
    if (!outer || outer.writes.isClosed) return this.#root;
    const hint = this.#storage ? "" : " (without AsyncLocalStorage, also beside one that runs)";
    throw new TypeError(
      `"${name}" cannot begin inside the step "${outer.name}"${hint}; ` +
        "call it after that step has returned",
    );
  }

  /** Returns the records of the earlier runs. */
  stored(): Promise<Step[]> {
    return (this.#stored ??= this.lease.steps().catch((error: unknown) => {
      this.#stored = undefined;
      throw error;
    }));
  }

  async #run(name: string, make: MakeStep): Promise<Step> {
    const span = this.lease.span.step(name);
    try {
      const step = await span.run(() => make(name, span));
      this.lease.hasStoredStep = true;
      return step;
    } catch (error) {
      if (this.lease.isFailure(error)) span.fail(error);
      throw error;
    } finally {
      span.end();
    }
  }

  async #callAndStore(call: Call, work: () => unknown, span: WorkSpan): Promise<Step> {
    const outer = this.#onlyCall;
    if (!this.#storage) this.#onlyCall = call;
    this.#runningCalls += 1;
    let value;
    try {
      const run = (): unknown => (this.#storage ? this.#storage.run(call, work) : work());
      value = await (call.scope ? this.#runScope(call.scope, run) : run());
    } finally {
      if (call.scope) await this.#finishRunning(call.scope);
      call.scope?.waits.close();
      this.#runningCalls -= 1;
      [call.writes.isClosed, this.#onlyCall] = [true, outer];
    }
    const stored = await this.stored();
    let plain: string;
    try {
      plain = strictJson(value, `the result of the step "${call.name}"`);
    } catch (error) {
      this.lease.incurable.add(error as Error);
      throw error;
    }
    const before = (this.#resultBytes ??= byteLength(JSON.stringify(stored)));
    const text = resultJson(value, plain, before);
    this.#resultBytes += byteLength(text);
    const { name, writes } = call;
    const store = (json: string): Promise<Step> =>
      this.#store(name, json, () => this.lease.storeStep(name, json, writes.copy(), span));
    return this.#order.store(() =>
      store(text).catch((error: unknown) => {
        if (text === plain || !isTooLarge(error)) throw error;
        return store(plain);
      }),
    );
  }

  async #store(name: string, text: string, commit: () => Promise<void>): Promise<Step> {
    this.checkRunning();
    try {
      await commit();
      return { name, state: "done", result: JSON.parse(text), sender: null };
    } catch (error) {
      // The response may be lost, or the commit of an earlier call may have arrived late.
      const stored = finished(await this.lease.steps().catch(() => []), [name]);
      if (stored) return stored;
      if (isTooLarge(error)) this.lease.incurable.add(error);
      throw error;
    }
  }
}

/** Returns false for a full quota, which can be cured. */
function isTooLarge(error: unknown): error is DuetError {
  if (!(error instanceof DuetError)) return false;
  return error.code === "VALUE_TOO_LARGE" && error.reason !== "USER_MAX_BYTES";
}

/** Returns the waits at which the job has last stopped. A loser has a finished wait after it. */
function lastWaits(steps: Step[]): Step[] {
  const waits = steps.filter(({ state }) => state !== "done");
  return waits.slice(waits.findLastIndex(({ state }) => state !== "waiting") + 1);
}

/** Returns the name of the wait that has woken the job, if no other one can have. */
function wokenBy(steps: Step[]): string | undefined {
  const begun = steps.filter(({ state }) => state === "waiting");
  return begun.length === 1 ? lastWaits(steps)[0]?.name : undefined;
}

function waitOf(name: string, { signal, children, seconds = Infinity }: Member): Wait {
  return {
    name,
    signal,
    children: children && JSON.stringify([...new Set(children)]),
    // A handler that computes the time until a date gets a negative one in its next run.
    timeoutMs: seconds === Infinity ? undefined : Math.round(Math.max(seconds, 0) * 1000),
  };
}

function signalOf({ result, sender }: Step): Signal {
  return { value: result, sender: sender ?? "" };
}
