// Runs a handler for each message of a consumer group.

import type { Api } from "./api.js";
import { DuetError, LeaseLost, RetryLater } from "./errors.js";
import { Job } from "./job.js";
import { Lease, type Delivery } from "./lease.js";
import { stopAtSignals } from "./platform.js";
import type { Statement } from "./sql.js";
import type { Row } from "./values.js";
import { abortable, backoff, pause } from "./waiting.js";

export type Handler<R> = (job: Job<R>) => unknown;

export interface WorkerOptions {
  /** The number of handlers that run at once. Default: 8. */
  concurrency?: number;
  /** The time after which another worker gets the messages of a dead one. Default: 15. */
  leaseSeconds?: number;
  /** The time in which handlers can finish after `stop`. Default: 25. */
  graceSeconds?: number;
  /** Gets the errors after which the worker goes on. Default: `console.error`. */
  onError?: (description: string, error: unknown) => void;
}

/** A stopping worker waits for its polls, because an abandoned one may have leased a message. */
const POLL_SECONDS = 2;
const POLLS_MAX = 4;
/** The loss of one node is not worth a report. */
const QUIET_FAILURES = 2;

/** A member of a consumer group. `Client.worker` creates it. */
export class Worker<R = Row> {
  readonly #options: Required<WorkerOptions>;
  /** The running jobs, each with the function that gives up on it. */
  readonly #jobs = new Map<Promise<void>, () => void>();
  /** The polls that wait for a job to end. */
  readonly #waiting: (() => void)[] = [];
  #polls = 0;
  #isStopping = false;
  #hasReportedOutage = false;
  #grace: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly api: Api,
    private readonly topic: string,
    private readonly group: string,
    private readonly handler: Handler<R>,
    options: WorkerOptions,
  ) {
    const { concurrency = 8, leaseSeconds = 15, graceSeconds = 25 } = options;
    const { onError = (description, error) => console.error("%s", description, error) } = options;
    if (!(concurrency >= 1 && leaseSeconds >= 1 && leaseSeconds <= 3600)) {
      throw new RangeError("concurrency must be at least 1, and leaseSeconds from 1 to 3600");
    }
    this.#options = { concurrency, leaseSeconds, graceSeconds, onError };
  }

  /**
   * Works until `stop`, SIGTERM or SIGINT. It outlasts outages of the cluster, and throws an error
   * that no retry can cure, such as an unknown topic.
   */
  async run({ signals = true }: { signals?: boolean } = {}): Promise<void> {
    const ignoreSignals = signals ? stopAtSignals(() => this.stop()) : undefined;
    const polls = await Promise.allSettled(Array.from({ length: POLLS_MAX }, () => this.#take()));
    await Promise.all(this.#jobs.keys());
    clearTimeout(this.#grace);
    ignoreSignals?.();
    for (const poll of polls) if (poll.status === "rejected") throw poll.reason;
  }

  /** Takes no more messages, and lets the handlers finish. A second call cancels them. */
  stop(): void {
    if (this.#isStopping) return this.#jobs.forEach((giveUp) => giveUp());
    this.#isStopping = true;
    for (const wake of this.#waiting.splice(0)) wake();
    if (this.#jobs.size === 0) return;
    this.#grace = setTimeout(() => this.stop(), this.#options.graceSeconds * 1000);
  }

  /** Takes messages while there is room for another job. */
  async #take(): Promise<void> {
    for (let failures = 0; !this.#isStopping;) {
      if (this.#jobs.size + this.#polls >= this.#options.concurrency) {
        await new Promise<void>((wake) => this.#waiting.push(wake));
        continue;
      }
      this.#polls += 1;
      try {
        const lease = await this.#poll();
        [failures, this.#hasReportedOutage] = [0, false];
        if (lease && this.#isStopping) await this.#release(lease, new RetryLater(0));
        else if (lease) this.#start(lease);
      } catch (error) {
        if (!(error instanceof DuetError && (error.retryable || error.maybeApplied))) {
          if (!this.#isStopping) this.stop();
          throw error;
        }
        if (failures >= QUIET_FAILURES && !this.#hasReportedOutage) {
          this.#hasReportedOutage = true;
          this.#options.onError(`cannot consume ${this.topic}, trying again:`, error.message);
        }
        await pause(backoff(failures++));
      } finally {
        this.#polls -= 1;
      }
    }
  }

  async #poll(): Promise<Lease | undefined> {
    const { leaseSeconds } = this.#options;
    const body = {
      topic_id: this.topic,
      group_id: this.group,
      start: "Earliest",
      limit: 1,
      timeout_seconds: POLL_SECONDS,
      lease_seconds: leaseSeconds,
      payload_format: "json",
    };
    const request = { path: "/v1/api/topics/consume", body, timeoutSeconds: POLL_SECONDS + 3 };
    const delivery = await this.api.transport.json<Delivery>({ ...request, retrySeconds: 0 });
    const [message] = delivery.messages;
    return message && new Lease(this.api, this.group, leaseSeconds, delivery.lease_id, message);
  }

  #start(lease: Lease): void {
    const outOfTime = new AbortController();
    const job = this.#work(lease, outOfTime.signal).finally(() => {
      this.#jobs.delete(job);
      this.#waiting.shift()?.();
    });
    this.#jobs.set(job, () => outOfTime.abort(new RetryLater(0)));
  }

  /** Handles one message after the other, for as long as each commit leases the next one. */
  async #work(first: Lease, outOfTime: AbortSignal): Promise<void> {
    let lease: Lease | undefined = first;
    while (lease && !this.#isStopping) lease = await this.#process(lease, outOfTime);
    if (lease) await this.#release(lease, new RetryLater(0));
  }

  /** Runs the handler, and commits or releases the message. A cancelled handler keeps its place. */
  async #process(lease: Lease, outOfTime: AbortSignal): Promise<Lease | undefined> {
    const writes: Statement[] = [];
    const { partition_id: partition, offset } = lease.message;
    const name = `message ${partition}:${offset} of ${this.topic}`;
    void lease.keep();
    try {
      await abortable(Job.decode<R>(lease, writes).then(this.handler), outOfTime);
      lease.signal.throwIfAborted();
      return await lease.commit(writes, !this.#isStopping);
    } catch (error) {
      const isLost = lease.signal.aborted || error instanceof LeaseLost;
      lease.end();
      if (isLost) {
        this.#options.onError(`discarded the work on ${name}:`, "the lease is lost");
        return undefined;
      }
      await this.#release(lease, error);
      if (!(error instanceof RetryLater)) this.#options.onError(`${name} has failed:`, error);
      return undefined;
    } finally {
      lease.end();
    }
  }

  async #release(lease: Lease, reason: unknown): Promise<void> {
    try {
      await lease.release(reason);
    } catch (error) {
      if (error instanceof LeaseLost) return;
      this.#options.onError(`a message of ${this.topic} returns only when its lease ends:`, error);
    }
  }
}
