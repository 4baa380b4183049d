// Collects the unfinished waits of a handler, and sends them when nothing else can go on.

import { awaiterOf, type Awaiter } from "./awaiters.js";
import type { Demand } from "./demand.js";
import type { Step, Wait } from "./lease.js";
import type { Order } from "./order.js";
import { after, nextTask } from "./waiting.js";
import type { Writes } from "./writes.js";

/**
 * An async function can hide that its wait has lost a race. If only such waits remain, the handler
 * gets this time to return or to make another call. Then the job waits for them.
 */
const DOUBT_SECONDS = 0.5;
/** The same if the handler was seen to stop awaiting all of them. It may await them again unseen. */
const LEFT_SECONDS = 60;

/** What a wait must know to tell whether a later step awaits it. */
export interface Neighbours {
  /** Settles when the steps that were called before the wait have returned. */
  earlierSteps: Promise<unknown> | undefined;
  /** Returns the writes of the step that calls it. They are closed when its function has ended. */
  currentStep: () => Writes | undefined;
}

interface Entry {
  /** One wait, or the members of a race. The first that finishes ends them all. */
  waits: Wait[];
  demand: Demand;
  resolve: (step: Step) => void;
  reject: (error: unknown) => void;
  /** The time for which it has been held back, since the last result if it was left. */
  doubtedSeconds: number;
  /** Who awaited it at the last look, and whether anybody did at any look. */
  awaiter?: Awaiter;
  wasAwaited?: boolean;
  /** The last step whose function has used its promise. */
  usedIn?: Writes;
  /** True once the steps that were called before it have returned. */
  isDue?: boolean;
}

/** The unfinished waits of a handler, or of the function of one step. */
export class Waits {
  /** Resolves when the last request has ended. */
  sending: Promise<void> | undefined;
  readonly #entries = new Set<Entry>();
  /** The rounds in which the running queries and streams have begun. */
  readonly #requests = new Set<{ round: number }>();
  #holds = 0;
  #isSending = false;
  #isScheduled = false;
  #isClosed = false;
  #stopTimer: (() => void) | undefined;

  constructor(
    private readonly clock: Order,
    private readonly interrupted: AbortSignal,
    /** Returns the record of the one wait that has finished, or ends the run. */
    private readonly send: (waits: Wait[]) => Promise<Step>,
  ) {}

  /** Returns the finished record of a wait. It stays pending while the wait has lost. */
  add(waits: Wait[], demand: Demand, { earlierSteps, currentStep }: Neighbours): Promise<Step> {
    const finished = new Promise<Step>((resolve, reject) => {
      const entry: Entry = { waits, demand, resolve, reject, doubtedSeconds: 0 };
      this.#entries.add(entry);
      void Promise.resolve(earlierSteps).then(() => (entry.isDue = true));
      demand.onUse = () => {
        entry.usedIn = currentStep() ?? entry.usedIn;
        this.#schedule();
      };
    });
    return this.released(finished);
  }

  /** Finishes a wait that cannot end the run. `sending` lasts until the handler has reacted. */
  finishNow(name: string | undefined): void {
    const entry = this.#open.find((each) => has(each, name));
    if (!entry || this.#isSending) return;
    this.sending = this.#finishOne([entry])
      .then(nextTask)
      .then(() => this.clock.turn());
  }

  /** Notes which waits are awaited. Call it before the handler gets a result, which ends races. */
  async beforeResult(): Promise<void> {
    for (const entry of this.#entries) if (isLeft(entry)) entry.doubtedSeconds = 0;
    await Promise.all(this.#open.filter(({ wasAwaited }) => !wasAwaited).map(look));
  }

  /** Leaves the remaining waits pending for good, because their handler or tool has ended. */
  close(): void {
    this.#isClosed = true;
    this.#stopTimer?.();
  }

  /** Sends nothing until `release`, because a call can go on and a wait would end the run. */
  hold(): void {
    this.#holds += 1;
  }

  release(): void {
    this.#holds -= 1;
    this.#schedule();
  }

  /** Gives up the caller's hold while it awaits something. */
  released<T>(blocked: Promise<T>): Promise<T> {
    this.release();
    return blocked.finally(() => this.hold());
  }

  /** Holds back the waits of earlier rounds. The source of a stream may await the others. */
  during<T>(work: Promise<T>): Promise<T> {
    const request = { round: this.clock.round };
    this.#requests.add(request);
    return work.finally(() => {
      this.#requests.delete(request);
      this.#schedule();
    });
  }

  get #open(): Entry[] {
    return [...this.#entries].filter(({ demand }) => !demand.hasLost);
  }

  /** `isStalled` says that steps have held the waits back while nothing has happened. */
  #schedule(isStalled = false): void {
    this.#stopTimer?.();
    if (this.#isScheduled || this.#entries.size === 0) return;
    this.#isScheduled = true;
    // The handler reacts to the last result first.
    void nextTask().then(async () => {
      const isUnclear = ({ demand }: Entry): boolean =>
        this.#holds === 0 && demand.round < this.clock.round;
      await Promise.all(this.#open.filter((it) => isStalled || isUnclear(it)).map(look));
      this.#isScheduled = false;
      if (!this.#isSending && !this.#isClosed) this.#sendAwaited(isStalled);
    });
  }

  #sendAwaited(isStalled: boolean): void {
    // The first wait for a signal gets it, so those that may have lost a race come last.
    const rank = (entry: Entry): number => (isLeft(entry) ? entry.demand : this.clock).round;
    const listed = this.#open.sort((first, second) => rank(second) - rank(first));
    const used = listed.filter(({ demand }) => demand.uses.length > 0);
    if (used.length === 0) return;
    if (this.#holds > 0) {
      // A step that awaits a wait would hold it back for ever.
      if (isStalled && used.some(blocksStep)) this.sending = this.#finishOne(listed);
      else if (!this.interrupted.aborted)
        this.#stopTimer = after(DOUBT_SECONDS, () => this.#schedule(true));
      return;
    }
    const latest = Math.max(...used.map(({ demand }) => demand.round));
    if ([...this.#requests].some(({ round }) => round > latest)) return;
    const areLeft = latest < this.clock.round && used.every(isLeft) && !this.interrupted.aborted;
    const seconds = areLeft ? LEFT_SECONDS : DOUBT_SECONDS;
    if (latest === this.clock.round || listed.every((it) => it.doubtedSeconds >= seconds)) {
      if (areLeft) {
        const problem = `the job waits for "${used[0]?.waits[0]?.name}", which has lost a race ${seconds} s ago`;
        console.warn(`duetdb: ${problem}; use job.race, or put slow work in a step`);
      }
      this.sending = this.#finishOne(listed);
      return;
    }
    this.#stopTimer = after(DOUBT_SECONDS, () => {
      for (const entry of listed) entry.doubtedSeconds += DOUBT_SECONDS;
      this.#schedule();
    });
  }

  async #finishOne(listed: Entry[]): Promise<void> {
    this.#isSending = true;
    let ended = listed;
    try {
      const step = await this.send(listed.flatMap(({ waits }) => waits));
      ended = listed.filter((entry) => has(entry, step.name));
      ended[0]?.resolve(step);
    } catch (error) {
      for (const { reject } of listed) reject(error);
    }
    for (const entry of ended) this.#entries.delete(entry);
    this.#isSending = false;
    this.#schedule();
  }
}

function has({ waits }: Entry, name: string | undefined): boolean {
  return waits.some((wait) => wait.name === name);
}

async function look(entry: Entry): Promise<void> {
  entry.awaiter = (await Promise.all(entry.demand.resolvers.map(awaiterOf))).find(Boolean);
  entry.wasAwaited ||= entry.awaiter !== undefined;
}

function isLeft({ wasAwaited, awaiter }: Entry): boolean {
  return wasAwaited === true && !awaiter;
}

function blocksStep({ isDue, usedIn, awaiter }: Entry): boolean {
  return isDue === true && (usedIn?.isClosed === false || awaiter === "step");
}
