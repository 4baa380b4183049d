// Runs a handler for each message of a consumer group.

import type { Api } from "./api.js";
import { Cancels } from "./cancels.js";
import { Claims } from "./claims.js";
import { DuetError, LeaseLost, RetryLater } from "./errors.js";
import { isA } from "./failure.js";
import { checkHandler, handle, type Handler } from "./handler.js";
import { Lease } from "./lease.js";
import { checked, FLAG, FUNCTION, NUMBER } from "./options.js";
import { notify, stopAtSignals } from "./platform.js";
import { ignoreExpectedRejections } from "./rejections.js";
import { LASTING } from "./request.js";
import { Sender } from "./sender.js";
import { Shutdown } from "./shutdown.js";
import { withSpan } from "./telemetry.js";
import type { Row } from "./values.js";
import { abortable, after, backoff, now, pause } from "./waiting.js";
import type { Writes } from "./writes.js";

export interface WorkerOptions {
  /** The number of handlers that run at once. Default: 8. */
  concurrency?: number;
  /** The time after which another worker gets the messages of a dead one. Default: 15. */
  leaseSeconds?: number;
  /** The time in which handlers can finish after `stop`. Default: 25. */
  graceSeconds?: number;
  /** The time after which a handler is cancelled, and its attempt fails. Default: no limit. */
  timeoutSeconds?: number;
  /** After `stop`, returns each job before its next step, at no cost in attempts. */
  stopBetweenSteps?: boolean;
  /** Gets the errors after which the worker goes on. Default: `console.error`. */
  onError?: (description: string, error: unknown) => void;
}

export interface RunOptions {
  /** With `false`, SIGTERM, SIGINT and unhandled rejections are left to the program. */
  signals?: boolean;
}

export const WORKER_OPTIONS = {
  concurrency: NUMBER,
  leaseSeconds: NUMBER,
  graceSeconds: NUMBER,
  timeoutSeconds: NUMBER,
  stopBetweenSteps: FLAG,
  onError: FUNCTION,
};

/** A stopping worker waits for its polls, because an abandoned one may have leased a message. */
const POLL_SECONDS = 2;
const POLLS_MAX = 4;
/** While handlers run, `runUntilIdle` looks this often for messages, for which they may wait. */
const RECHECK_SECONDS = 0.2;
/** The loss of one node is not worth a report. */
const QUIET_FAILURES = 2;
/** A job that begins after this share of a wake-up loses no attempt if it runs out of time. */
const LATE_SHARE = 1 / 4;

/** Returns the options with their defaults. Throws if one is unknown or out of range. */
export function withDefaults(given: WorkerOptions): Required<WorkerOptions> {
  const options: Required<WorkerOptions> = {
    concurrency: 8,
    leaseSeconds: 15,
    graceSeconds: 25,
    timeoutSeconds: Infinity,
    stopBetweenSteps: false,
    onError: (description, error) => console.error("%s", description, error),
    ...checked(given, WORKER_OPTIONS),
  };
  const { concurrency, leaseSeconds, timeoutSeconds } = options;
  if (!(concurrency >= 1 && leaseSeconds >= 1 && leaseSeconds <= 3600)) {
    throw new RangeError("concurrency must be at least 1, and leaseSeconds from 1 to 3600");
  }
  if (timeoutSeconds <= 0) throw new RangeError("timeoutSeconds must be more than 0");
  return options;
}

/** A member of a consumer group. `Client.worker` creates it. */
export class Worker<R = Row> {
  readonly #options: Required<WorkerOptions>;
  readonly #shutdown = new Shutdown();
  readonly #claims: Claims;
  readonly #cancels: Cancels;
  readonly #sender = new Sender();
  readonly #jobs = new Set<Promise<void>>();
  /** The polls that wait for a job to end. */
  readonly #waiting = new Set<() => void>();
  #polls = 0;
  #hasReportedOutage = false;
  /** The time at which the first poll has succeeded. */
  #firstPollAt: number | undefined;
  /** The working time of `runFor`, and the error with which it then cancels the handlers. */
  #wakeUp: { seconds: number; reason: Error } | undefined;

  constructor(
    api: Api,
    private readonly topic: string,
    group: string,
    private readonly handler: Handler<R>,
    options: WorkerOptions,
  ) {
    checkHandler(handler);
    this.#options = withDefaults(options);
    const lasting = api.with({ ...LASTING, signal: this.#shutdown.requests });
    this.#claims = new Claims(lasting, topic, group, this.#options.leaseSeconds);
    this.#cancels = new Cancels(this.#claims);
  }

  /**
   * Runs a new worker for a wake-up, until it is idle. Its grace time ends after `seconds`, and its
   * requests `returnSeconds` later. Only this package uses it.
   */
  static async runFor<R>(worker: Worker<R>, seconds: number, returnSeconds: number): Promise<void> {
    const message = "the wake-up is out of time; use shorter steps, or raise maxSeconds";
    const reason = Object.assign(new Error(message), { name: "TimeoutError" });
    worker.#wakeUp = { seconds, reason };
    const cleanups = [
      ignoreExpectedRejections(),
      after(seconds - worker.#options.graceSeconds, () => worker.#isStopping || worker.stop()),
      after(seconds, () => worker.#shutdown.cancel(reason, returnSeconds)),
    ];
    try {
      await worker.runUntilIdle({ signals: false });
    } finally {
      for (const cleanup of cleanups) cleanup();
    }
    if (worker.#firstPollAt === undefined)
      throw new Error("no poll has succeeded; check the URLs of the nodes");
  }

  /**
   * Works until `stop`, SIGTERM or SIGINT. It outlasts outages of the cluster, and throws an error
   * that no retry can cure, such as an unknown topic.
   */
  run(options: RunOptions = {}): Promise<void> {
    return this.#run(options, () => Array.from({ length: POLLS_MAX }, () => this.#takeAll()));
  }

  /**
   * Works like `run` until no handler runs and no message is ready. It does not wait for delayed
   * messages or waiting jobs. The worker can run again afterwards.
   */
  runUntilIdle(options: RunOptions = {}): Promise<void> {
    return this.#run(options, () => [this.#takeReady()]);
  }

  /** Takes no more messages, and lets the handlers finish. A second call cancels them. */
  stop(): void {
    this.#shutdown.advance(this.#wakeUp ? Infinity : this.#options.graceSeconds);
    for (const wake of this.#waiting) wake();
  }

  get #isStopping(): boolean {
    return this.#shutdown.polls.aborted;
  }

  get #hasRoom(): boolean {
    return this.#jobs.size + this.#polls < this.#options.concurrency;
  }

  async #run(options: RunOptions, begin: () => Promise<void>[]): Promise<void> {
    const { signals = true } = checked(options, { signals: FLAG });
    const ignoreSignals = signals ? stopAtSignals(() => this.stop()) : undefined;
    const heedRejections = signals ? ignoreExpectedRejections() : undefined;
    const finish = this.#shutdown.enter();
    // Polls and jobs are no part of a span in which the program has started the worker.
    const polls = await Promise.allSettled(withSpan(undefined, begin));
    await Promise.all(this.#jobs);
    if (this.#isStopping && this.#claims.hasAbandoned) {
      // No later poll would return these messages. If this fails, their leases expire.
      await withSpan(undefined, () => this.#poll(0)).catch(() => false);
    }
    finish();
    ignoreSignals?.();
    heedRejections?.();
    for (const poll of polls) if (poll.status === "rejected") throw poll.reason;
  }

  /** Takes messages while there is room for another job. */
  async #takeAll(): Promise<void> {
    while (!this.#isStopping) {
      await (this.#hasRoom ? this.#take(POLL_SECONDS) : this.#endOfJob(Infinity));
    }
  }

  /** Takes messages until a poll that has begun without any running job finds none. */
  async #takeReady(): Promise<void> {
    while (!this.#isStopping) {
      const wasIdle = this.#jobs.size === 0;
      if (this.#hasRoom && (await this.#take(0))) continue;
      if (wasIdle && this.#hasRoom && !this.#claims.hasAbandoned) return;
      if (wasIdle || this.#jobs.size > 0) await this.#endOfJob(RECHECK_SECONDS);
    }
  }

  /** Waits until a job ends or the worker stops, for at most this time. */
  #endOfJob(seconds: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        cancel();
        this.#waiting.delete(wake);
        resolve();
      };
      const cancel = after(this.#isStopping ? 0 : seconds, wake);
      this.#waiting.add(wake);
    });
  }

  /** Polls until a node responds or the worker stops. Returns true if there was a message. */
  async #take(waitSeconds: number): Promise<boolean> {
    const { polls: signal, requests } = this.#shutdown;
    this.#polls += 1;
    try {
      for (let failures = 0; !this.#isStopping; failures += 1) {
        try {
          // A stop need not wait for a login, which leases nothing.
          await this.#claims.api.transport.login.user({ signal, isBackground: true });
          if (!this.#isStopping) return await this.#poll(waitSeconds);
        } catch (error) {
          if (this.#isStopping && (error === signal.reason || requests.aborted)) break;
          this.#survive(error, failures);
          await pause(backoff(failures), signal).catch(() => undefined);
        }
      }
      return false;
    } finally {
      this.#polls -= 1;
    }
  }

  /** Reports the failure of a poll. If no retry can cure it, this stops the worker and throws. */
  #survive(error: unknown, failures: number): void {
    if (!(error instanceof DuetError && (error.retryable || error.maybeApplied))) {
      if (!this.#isStopping) this.stop();
      throw error;
    }
    if (failures < QUIET_FAILURES || this.#hasReportedOutage) return;
    this.#hasReportedOutage = true;
    this.#report(`cannot consume ${this.topic}, trying again:`, error.message);
  }

  async #poll(waitSeconds: number): Promise<boolean> {
    const lease = Lease.of(this.#claims, await this.#claims.poll(waitSeconds));
    this.#hasReportedOutage = false;
    this.#firstPollAt ??= now();
    if (!lease) return false;
    const job = this.#work(lease).finally(() => {
      this.#jobs.delete(job);
      for (const wake of this.#waiting) wake();
    });
    this.#jobs.add(job);
    if (this.#isStopping) await job;
    return true;
  }

  /** Handles one message after the other, for as long as each commit leases the next one. */
  async #work(first: Lease): Promise<void> {
    let lease: Lease | undefined = first;
    while (lease && !this.#isStopping) lease = await this.#process(lease);
    if (lease) await this.#release(lease, new RetryLater(0));
  }

  /** Runs the handler, and commits or releases the message. A lost lease frees no place. */
  async #process(lease: Lease): Promise<Lease | undefined> {
    const { partition_id: partition, offset } = lease.message;
    const name = `message ${partition}:${offset} of ${this.topic}`;
    const { handlers, commits } = this.#shutdown;
    lease.stopsBetweenSteps = this.#options.stopBetweenSteps;
    // Each wake-up stops, so a job that returned for free without progress could loop for ever.
    lease.isWorkerStopping = () => this.#isStopping && (!this.#wakeUp || lease.hasStoredStep);
    lease.report = (part, error) => this.#report(`${part} has failed in ${name}:`, error);
    const beganAt = now();
    void lease.keep();
    const unwatch = this.#cancels.watch(lease);
    const span = lease.beginSpan();
    let writes: Writes | undefined;
    try {
      const { timeoutSeconds } = this.#options;
      const handling = handle(lease, this.#sender, this.handler, timeoutSeconds, handlers);
      const done = (writes = await handling.finally(unwatch));
      lease.signal.throwIfAborted();
      const commit = span.run(() => lease.commit(done, !this.#isStopping));
      return await abortable(commit, commits);
    } catch (thrown) {
      // The handler may have wrapped the error that returns its job between steps.
      let error = isA(lease.signal.reason, RetryLater) ? lease.signal.reason : thrown;
      if (this.#isCutForFree(error, lease, beganAt)) error = new RetryLater(0);
      lease.end();
      if (lease.isWaiting) return undefined;
      // A cancelled handler may throw anything, but a commit that fails is still worth a report.
      const isExpected = isA(error, RetryLater) || (lease.isCancelled && !writes);
      if (lease.isLost ? !lease.isCancelled : !isExpected) span.fail(error);
      if (lease.isLost) {
        this.#report(`discarded the work on ${name}:`, "the lease is lost");
        return undefined;
      }
      await this.#release(lease, error);
      if (!isExpected) span.run(() => this.#report(`${name} has failed:`, error));
      return undefined;
    } finally {
      lease.end();
      span.end();
    }
  }

  /** Returns true if the end of a wake-up has cancelled a job that may well fit into the next. */
  #isCutForFree(error: unknown, lease: Lease, beganAt: number): boolean {
    if (!this.#wakeUp || error !== this.#wakeUp.reason) return false;
    // The first job is never late, however slow the login was.
    const delay = beganAt - (this.#firstPollAt ?? beganAt);
    return lease.hasStoredStep || delay > this.#wakeUp.seconds * LATE_SHARE;
  }

  async #release(lease: Lease, reason: unknown): Promise<void> {
    try {
      await lease.release(reason);
    } catch (error) {
      if (error instanceof LeaseLost) return;
      this.#report(`a message of ${this.topic} returns only when its lease ends:`, error);
    }
  }

  #report(description: string, error: unknown): void {
    notify(() => this.#options.onError(description, error));
  }
}
