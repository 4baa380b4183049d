// Collects the unfinished waits of a handler, and sends them when nothing else can go on.

import type { Demand } from "./demand.js";
import type { Step, Wait } from "./lease.js";
import type { Outlived, Pending } from "./leftovers.js";
import type { Order } from "./order.js";
import { after, nextTask } from "./waiting.js";
import type { Writes } from "./writes.js";

/** A step that has used the promise of a wait has this time to end. Then the job waits. */
const USING_STEP_SECONDS = 0.5;
/** An async function hides such a use, so the worker warns if steps hold a wait back this long. */
const WARNING_SECONDS = 60;

/** What a wait must know to tell whether a later step awaits it. */
export interface Neighbours {
  /** Settles when the steps that were called before the wait have returned. */
  earlierSteps: Promise<unknown> | undefined;
  /** Returns the writes of the step that calls it. They are closed when its function has ended. */
  currentStep: () => Writes | undefined;
}

interface Entry extends Pending {
  resolve: (step: Step) => void;
  reject: (error: unknown) => void;
  /** The last step whose function has used its promise. */
  usedIn?: Writes;
  /** True once the steps that were called before it have returned. */
  isDue?: boolean;
}

/** The unfinished waits of a handler, or of the function of one step. */
export class Waits {
  /** Resolves when the last request has ended. */
  sending: Promise<void> | undefined;
  /** Resolves with all waits instead of their request, if one of them has outlived a result. */
  readonly outlived = Promise.withResolvers<Outlived>();
  readonly #entries = new Set<Entry>();
  /** The running queries and streams, with the rounds in which they have begun. */
  readonly #requests = new Map<Promise<unknown>, number>();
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

  /** Returns the finished record of a wait. */
  add(waits: Wait[], demand: Demand, { earlierSteps, currentStep }: Neighbours): Promise<Step> {
    const finished = new Promise<Step>((resolve, reject) => {
      const entry: Entry = { waits, demand, resolve, reject };
      this.#entries.add(entry);
      void Promise.resolve(earlierSteps).then(() => (entry.isDue = true));
      demand.onUse = () => {
        entry.usedIn = currentStep() ?? entry.usedIn;
        this.#schedule();
      };
    });
    this.release();
    return finished.finally(() => this.hold());
  }

  /** Finishes a wait that cannot end the run. `sending` lasts until the handler has reacted. */
  finishNow(name: string | undefined): void {
    const entry = [...this.#entries].find((each) => has(each, name));
    if (!entry || this.#isSending) return;
    this.sending = this.#finishOne([entry])
      .then(nextTask)
      .then(() => this.clock.turn());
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

  /** Holds back the waits of earlier rounds. The source of a stream may await the others. */
  during<T>(work: Promise<T>): Promise<T> {
    this.#requests.set(work, this.clock.round);
    return work.finally(() => {
      this.#requests.delete(work);
      this.#schedule();
    });
  }

  /** Returns a promise of the next change if a query or a stream holds this wait back. */
  heldBack(demand: Demand): Promise<unknown> | undefined {
    const round = demand.usedRound ?? demand.calledRound;
    const [request] = [...this.#requests].find(([, begun]) => begun > round) ?? [];
    if (!request) return undefined;
    const used = new Promise<void>((resolve) => (demand.onUse = resolve));
    return Promise.race([used, request.catch(() => undefined)]);
  }

  /** `isStalled` says that a step has held the waits back while nothing has happened. */
  #schedule(isStalled = false): void {
    this.#stopTimer?.();
    if (this.#isScheduled || this.#entries.size === 0) return;
    this.#isScheduled = true;
    // The handler reacts to the last result first.
    void nextTask().then(() => {
      this.#isScheduled = false;
      this.#sendAll(isStalled);
    });
  }

  #sendAll(isStalled: boolean, turns: Promise<void>[] = []): void {
    if (this.#isSending || this.#isClosed) return;
    const listed = [...this.#entries];
    const usedRounds = listed.flatMap(({ demand }) => demand.usedRound ?? []);
    if (usedRounds.length === 0) return;
    // A step that awaits a wait would hold it back for ever.
    if (this.#holds > 0 && !(isStalled && listed.some(blocksStep))) return this.#watchSteps(listed);
    const latest = Math.max(...usedRounds);
    if ([...this.#requests.values()].some((round) => round > latest)) return;
    const haveOutlived = listed.some(({ demand }) => demand.calledRound < this.clock.round);
    if (!haveOutlived || this.interrupted.aborted) {
      this.sending = this.#finishOne(listed);
    } else if (turns.length < listed.length) {
      // Other work of the handler can end before the first of these tasks, so that task looks again.
      const [first, ...next] = [nextTask(), ...listed.map(nextTask)];
      void first.then(() => this.#sendAll(isStalled, next));
    } else {
      this.close();
      this.outlived.resolve({ pending: listed, turns });
    }
  }

  #watchSteps(listed: Entry[]): void {
    const due = listed.find(({ isDue, demand }) => isDue && demand.usedRound !== undefined);
    if (listed.some(blocksStep)) {
      this.#stopTimer = after(USING_STEP_SECONDS, () => this.#schedule(true));
    } else if (due) {
      const problem = `steps have held "${due.waits[0]?.name}" back for ${WARNING_SECONDS} s`;
      const warning = `duetdb: ${problem}; if a step awaits that wait, await it before the step`;
      this.#stopTimer = after(WARNING_SECONDS, () => console.warn(warning));
    }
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

function blocksStep({ isDue, usedIn }: Entry): boolean {
  return isDue === true && usedIn?.isClosed === false;
}
