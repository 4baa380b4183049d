// The steps and waits of one run of a handler.

import { DuetError, LeaseLost, RetryLater, WaitTimeout } from "./errors.js";
import type { Lease, Step } from "./lease.js";
import { Order } from "./order.js";
import { asyncStorage, type AsyncStorage } from "./platform.js";
import { expectRejection } from "./rejections.js";
import { resultJson } from "./results.js";
import type { WorkSpan } from "./spans.js";
import { after, nextTask, onAbort } from "./waiting.js";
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
}

/** The steps and waits of a handler, or those inside one step. */
class Scope {
  /** The steps that have failed and have not succeeded since, the latest last. */
  readonly failed = new Set<string>();
  /** The calls that have not returned, except the waits that have not been sent yet. */
  readonly pending = new Set<Promise<unknown>>();
  /** The steps whose functions run or commit. */
  readonly running = new Set<Promise<unknown>>();
  /** Settles when the new wait that has been sent last returns. */
  waiting: Promise<unknown> | undefined;
  /** Without a storage, settles when all steps that have been called have returned. */
  earlierSteps: Promise<unknown> | undefined;

  constructor(readonly prefix = "") {}
}

/** The time that running steps have after their handler has failed. Then they are aborted. */
const SIBLINGS_MAX_SECONDS = 60;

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
  readonly #names = new Set<string>();
  readonly #root = new Scope();
  readonly #order = new Order();
  /** Set once the handler has failed, after which no step or wait begins. */
  #refusal: Error | undefined;
  #stored: Promise<Step[]> | undefined;

  constructor(
    private readonly lease: Lease,
    /** Throws once the handler has ended, or the lease. */
    private readonly checkRunning: () => void,
  ) {}

  /** Calls a handler, so that its own writes can be told from those that have missed their step. */
  async runHandler(handler: () => unknown): Promise<unknown> {
    try {
      return await (this.#storage ? this.#storage.run(this, handler) : handler());
    } catch (error) {
      this.#refusal = new LeaseLost("the handler has failed, so no step begins", "LEASE_LOST");
      expectRejection(this.#refusal);
      await this.#finishRunning(this.#root);
      throw error;
    }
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
    const scope = this.#scopeFor(base);
    const earlier = this.#storage ? undefined : scope.earlierSteps;
    const step = this.#once(scope, scope.prefix + base, "step", async (name) => {
      await scope.waiting;
      // The handler reacts to their results first, or its calls would count as inside this step.
      await earlier?.then(nextTask);
      if (this.lease.stopsBetweenSteps && this.lease.isWorkerStopping()) {
        await Promise.allSettled(scope.running);
        // As at a wait, a handler that catches this must not go on without the step.
        if (!this.lease.isCancelled) this.lease.cancel(new RetryLater(0));
      }
      this.#checkNew();
      const inner = nests ? new Scope(`${name}/`) : undefined;
      const running = this.#run({ steps: this, name, writes: new Writes(), scope: inner }, work);
      scope.running.add(running);
      return running.finally(() => scope.running.delete(running));
    });
    if (!this.#storage) scope.earlierSteps = Promise.allSettled([earlier, step]);
    return (await step).result;
  }

  async waitFor(signal: string, seconds: number): Promise<Signal> {
    const step = await this.#wait(`wait:${signal}`, signal, seconds);
    if (step.state !== "timed_out") return { value: step.result, sender: step.sender ?? "" };
    throw new WaitTimeout(`the signal "${signal}" has not arrived in time`);
  }

  async sleep(seconds: number): Promise<void> {
    await this.#wait("sleep", undefined, seconds);
  }

  get #call(): Call | undefined {
    const call = this.#storage?.getStore() ?? this.#onlyCall;
    return call instanceof Steps || call?.steps !== this ? undefined : call;
  }

  #wait(name: string, signal: string | undefined, seconds: number): Promise<Step> {
    // A handler that computes the time until a date gets a negative one in its next run.
    const ms = seconds === Infinity ? undefined : Math.round(Math.max(seconds, 0) * 1000);
    const scope = this.#scopeFor(name);
    // A run in which the failed step succeeds may skip this wait.
    const failed = [...scope.failed].at(-1);
    const base = failed === undefined ? scope.prefix + name : `${failed}/${name}`;
    return this.#once(scope, base, "wait", async (free, returned, hasBegun) => {
      // A wait that has begun is the reason for this run, and is stored before all new steps.
      if (!hasBegun) {
        // A new one can end the run, so everything that can go on without it comes first.
        scope.pending.delete(returned);
        do await Promise.allSettled(scope.pending).then(nextTask);
        while (scope.pending.size > 0);
        scope.pending.add((scope.waiting = returned));
        this.#checkNew();
        await this.#endSkippedWait();
      }
      return this.#order.store(() => this.lease.wait(free, signal, ms));
    });
  }

  /** Lets a wait that this run has skipped use up its signal, which a later one would get. */
  async #endSkippedWait(): Promise<void> {
    for (const { name, state } of await this.stored()) {
      // A stored wait keeps its signal and its deadline, whatever the options are.
      if (state === "waiting" && !this.#names.has(name)) await this.lease.wait(name, undefined, 0);
    }
  }

  /** Takes the first free name, and returns its finished record, which `make` stores if needed. */
  async #once(
    scope: Scope,
    base: string,
    kind: "step" | "wait",
    make: (name: string, returned: Promise<void>, hasBegun: boolean) => Promise<Step>,
  ): Promise<Step> {
    let name = base;
    for (let n = 2; this.#names.has(name); n += 1) name = `${base}#${n}`;
    this.#names.add(name);
    let onReturn = (): void => undefined;
    const returned = new Promise<void>((resolve) => (onReturn = resolve));
    scope.pending.add(returned);
    try {
      this.checkRunning();
      const stored = await this.stored();
      this.checkRunning();
      const at = stored.findIndex((each) => each.name === name);
      let step = finished(stored, name);
      if (!step) this.#checkNew();
      step ??= await make(name, returned, at >= 0);
      await this.#order.turn(at >= 0 ? at : undefined);
      scope.failed.delete(name);
      return step;
    } catch (error) {
      // The handler can end before it has awaited this call.
      if (kind === "wait" ? error instanceof LeaseLost : this.#refusal) expectRejection(error);
      // This also keeps a loop that catches everything from blocking the event loop.
      await this.#order.turn();
      scope.failed.delete(name);
      if (kind === "step") scope.failed.add(name);
      this.#names.delete(name);
      throw error;
    } finally {
      scope.pending.delete(returned);
      onReturn();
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

  async #run(call: Call, work: () => unknown): Promise<Step> {
    const span = this.lease.span.step(call.name);
    try {
      return await span.run(() => this.#callAndStore(call, work, span));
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
      value = await (this.#storage ? this.#storage.run(call, work) : work());
    } finally {
      if (call.scope) await this.#finishRunning(call.scope);
      this.#runningCalls -= 1;
      [call.writes.isClosed, this.#onlyCall] = [true, outer];
    }
    let text: string;
    try {
      text = resultJson(value, `the result of the step "${call.name}"`);
    } catch (error) {
      this.lease.incurable.add(error as Error);
      throw error;
    }
    return this.#order.store(() => this.#store(call, text, span));
  }

  async #store({ name, writes }: Call, text: string, span: WorkSpan): Promise<Step> {
    this.checkRunning();
    try {
      await this.lease.storeStep(name, text, writes, span);
      return { name, state: "done", result: JSON.parse(text), sender: null };
    } catch (error) {
      // The response may be lost, or the commit of an earlier call may have arrived late.
      const stored = finished(await this.lease.steps().catch(() => []), name);
      if (stored) return stored;
      const isTooLarge = error instanceof DuetError && error.code === "VALUE_TOO_LARGE";
      if (isTooLarge) this.lease.incurable.add(error);
      throw error;
    }
  }
}

function finished(steps: Step[], name: string): Step | undefined {
  return steps.find((step) => step.name === name && step.state !== "waiting");
}
