// The steps and waits of one run of a handler.

import { LeaseLost, WaitTimeout } from "./errors.js";
import type { Lease, Step } from "./lease.js";
import { asyncStorage, type AsyncStorage } from "./platform.js";
import type { WorkSpan } from "./spans.js";
import { strictJson } from "./values.js";
import { pause } from "./waiting.js";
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
}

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
  /** The steps that have failed and have not succeeded since, the latest last. */
  readonly #failed = new Set<string>();
  /** The steps and waits that have not ended, with true for those that must run alone. */
  readonly #pending = new Map<Promise<unknown>, boolean>();
  #stored: Promise<Step[]> | undefined;

  constructor(
    private readonly lease: Lease,
    /** Throws once the handler has ended, or the lease. */
    private readonly checkRunning: () => void,
  ) {}

  /** Calls a handler, so that its own writes can be told from those that have missed their step. */
  runHandler(handler: () => unknown): unknown {
    return this.#storage ? this.#storage.run(this, handler) : handler();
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

  /** Returns the stored result of a step, or else calls `work` and stores its result. */
  async step(name: string, work: () => unknown): Promise<unknown> {
    return (await this.#once(name, "step", (free) => this.#run(free, work))).result;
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
    // A run in which the failed step succeeds may skip this wait.
    const base = [...[...this.#failed].slice(-1), name].join("/");
    return this.#once(base, "wait", async (free) => {
      await this.#endSkippedWait();
      return this.lease.wait(free, signal, ms);
    });
  }

  /** Lets a wait that this run has skipped use up its signal, which a later one would get. */
  async #endSkippedWait(): Promise<void> {
    for (const { name, state } of await this.#load()) {
      // A stored wait keeps its signal and its deadline, whatever the options are.
      if (state === "waiting" && !this.#names.has(name)) await this.lease.wait(name, undefined, 0);
    }
  }

  /** Takes the first free name, and returns its finished record, which `make` stores if needed. */
  async #once(
    base: string,
    kind: "step" | "wait",
    make: (name: string) => Promise<Step>,
  ): Promise<Step> {
    this.#checkOutside(base);
    let name = base;
    for (let n = 2; this.#names.has(name); n += 1) name = `${base}#${n}`;
    this.#names.add(name);
    const isAlone = kind === "wait" || !this.#storage;
    const earlier = [...this.#pending.keys()].filter((each) => isAlone || this.#pending.get(each));
    const running = (async () => {
      // The pause lets the handler react to their results first.
      if (earlier.length > 0) await Promise.allSettled(earlier).then(() => pause(0));
      this.checkRunning();
      const stored = finished(await this.#load(), name);
      this.checkRunning();
      if (!stored) this.lease.interrupted.throwIfAborted();
      return stored ?? make(name);
    })();
    this.#pending.set(running, isAlone);
    try {
      return await running.finally(() => {
        this.#pending.delete(running);
        this.#failed.delete(name);
      });
    } catch (error) {
      if (kind === "step") this.#failed.add(name);
      this.#names.delete(name);
      // A loop that catches everything and tries again must not block the event loop.
      if (this.lease.interrupted.aborted) await pause(0);
      throw error;
    }
  }

  #checkOutside(name: string): void {
    const outer = this.#call;
    if (!outer || outer.writes.isClosed) return;
    const hint = this.#storage ? "" : " (without AsyncLocalStorage, also beside one that runs)";
    throw new TypeError(
      `"${name}" cannot begin inside the step "${outer.name}"${hint}; ` +
        "call it after that step has returned",
    );
  }

  #load(): Promise<Step[]> {
    return (this.#stored ??= this.lease.steps().catch((error: unknown) => {
      this.#stored = undefined;
      throw error;
    }));
  }

  async #run(name: string, work: () => unknown): Promise<Step> {
    const span = this.lease.span.step(name);
    try {
      return await span.run(() => this.#callAndStore(name, work, span));
    } catch (error) {
      if (this.lease.isFailure(error)) span.fail(error);
      throw error;
    } finally {
      span.end();
    }
  }

  async #callAndStore(name: string, work: () => unknown, span: WorkSpan): Promise<Step> {
    const call = { steps: this, name, writes: new Writes() };
    if (!this.#storage) this.#onlyCall = call;
    this.#runningCalls += 1;
    let value;
    try {
      value = await (this.#storage ? this.#storage.run(call, work) : work());
    } finally {
      this.#runningCalls -= 1;
      [call.writes.isClosed, this.#onlyCall] = [true, undefined];
    }
    const text = strictJson(value, `the result of the step "${name}"`);
    this.checkRunning();
    try {
      await this.lease.storeStep(name, text, call.writes, span);
      return { name, state: "done", result: JSON.parse(text), sender: null };
    } catch (error) {
      // The response may be lost, or the commit of an earlier call may have arrived late.
      const stored = finished(await this.lease.steps().catch(() => []), name);
      if (!stored) throw error;
      return stored;
    }
  }
}

function finished(steps: Step[], name: string): Step | undefined {
  return steps.find((step) => step.name === name && step.state !== "waiting");
}
