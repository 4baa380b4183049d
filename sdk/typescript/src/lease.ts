// The requests that concern one leased message.

import { once, type Api } from "./api.js";
import type { Claims } from "./claims.js";
import { DuetError, LeaseLost, Reject, RetryLater } from "./errors.js";
import { describe, isA } from "./failure.js";
import type { RequestOptions } from "./request.js";
import { literal, qualified, statement, type Statement } from "./sql.js";
import { now, pause } from "./waiting.js";
import type { Writes } from "./writes.js";

/** The origin and last error of a dead letter. */
export interface DeadLetter {
  topic_id: string;
  group_id: string;
  partition_id: number;
  offset: number;
  timestamp_ms: number;
  deliveries: number;
  error: string | null;
}

export interface Message {
  topic_id: string;
  partition_id: number;
  offset: number;
  payload: unknown;
  op: string;
  deliveries: number;
  key?: string;
  user?: string;
  writer?: string;
  dead_letter?: DeadLetter;
}

export interface Delivery {
  messages: Message[];
  lease_id: string;
}

const BACKOFF_MAX_SECONDS = 300;
/** The longest delay that a node accepts in a nack. */
const DELAY_MAX_SECONDS = 12 * 3600;

/** A worker's claim to a message. Its requests outlast outages: only the cluster ends a lease. */
export class Lease {
  readonly #end = new AbortController();
  /** Aborted once the work can no longer be committed. */
  readonly signal = this.#end.signal;
  /** The routes for the job, whose requests end with the signal. */
  readonly api: Api;
  /** True if the cluster has refused the lease. */
  isLost = false;
  readonly #brief: RequestOptions;
  /** The extensions since the last failure of one. */
  #extensions = 0;
  /** The routes for the commit, which ends the lease itself, so the signal must not end it. */
  readonly #committing: Api;

  private constructor(
    private readonly claims: Claims,
    readonly id: string,
    readonly message: Message,
  ) {
    this.#committing = claims.api.with({ successes: () => this.#extensions });
    this.api = this.#committing.with({ signal: this.signal });
    // A request that is stuck must not use up the lease, so leave time for another attempt.
    const timeoutSeconds = Math.min(Math.max(claims.leaseSeconds / 6, 1), 10);
    this.#brief = { timeoutSeconds, repeat: "evenIfLate" };
  }

  /** Returns the lease in a response, if it has a message. */
  static of(claims: Claims, delivery: Delivery | undefined): Lease | undefined {
    const message = delivery?.messages[0];
    return message && new Lease(claims, delivery.lease_id, message);
  }

  /** The fields that name this lease in a request. */
  get fence(): object {
    return { topic_id: this.message.topic_id, group_id: this.claims.group, lease_id: this.id };
  }

  /** Cancels the work on the message. */
  cancel(reason: unknown): void {
    this.#end.abort(reason);
  }

  /** Cancels the work, because the message is committed, returned or lost. */
  end(cause?: unknown): void {
    this.cancel(new LeaseLost("the worker no longer holds the message", "LEASE_LOST", { cause }));
  }

  /** Extends the lease until it is ended or lost. */
  async keep(): Promise<void> {
    const seconds = this.claims.leaseSeconds;
    const api = this.api.with({ onFailure: () => (this.#extensions = 0) });
    try {
      for (let extendedAt = now(); ;) {
        await pause(extendedAt + seconds / 3 - now(), this.signal);
        extendedAt = now();
        await this.#post(api, "extend", { lease_seconds: seconds });
        this.#extensions += 1;
      }
    } catch (error) {
      if (!this.signal.aborted) this.#lose(error);
    }
  }

  /** Commits a statement that may be repeated, if the lease still lasts. */
  async write(write: Statement): Promise<void> {
    await this.#noticingLoss(this.api.sql([this.#own("FENCE"), write], this.#brief));
  }

  /** Adds rows to tables in memory. Each write has its own fence, and may be repeated. */
  append<T>(writes: object[]): Promise<T> {
    return this.api.json<T>({ ...this.#brief, path: "/v1/api/tables/append", body: { writes } });
  }

  /** Cancels the work if an error says that the lease is lost. */
  noticeLoss(error: unknown): void {
    if (error instanceof LeaseLost && !this.signal.aborted) this.#lose(error);
  }

  /**
   * Commits the writes together with the acknowledgement. With `wantsNext`, the same commit leases
   * the next message, if one is ready and the writes fit into one request.
   */
  async commit(writes: Writes, wantsNext: boolean): Promise<Lease | undefined> {
    const [claims, api] = [this.claims, this.#committing];
    const statements = writes.finish(this.#own("ACK"));
    if (statements && wantsNext) {
      return Lease.of(claims, await this.#noticingLoss(claims.commitAndTake(api, statements)));
    }
    await this.#noticingLoss(
      statements ? api.acknowledge(statements) : writes.transact(api, this.signal),
    );
    return undefined;
  }

  /** Returns the message to its group. */
  async release(reason: unknown): Promise<void> {
    const nack = (fields: object): Promise<void> =>
      this.#post(this.claims.api.with({ headers: once() }), "nack", fields);
    if (isA(reason, RetryLater)) {
      const seconds = Math.min(reason.seconds, DELAY_MAX_SECONDS);
      return nack({ delay_ms: Math.round(seconds * 1000), count_attempt: false });
    }
    const fields = isA(reason, Reject) ? { reject: true } : await this.#backoff();
    try {
      await nack({ ...fields, error: describe(reason) });
    } catch (error) {
      if (!(error instanceof DuetError) || error instanceof LeaseLost) throw error;
      await nack({ ...fields, error: `the text of the error was refused: ${describe(error)}` });
    }
  }

  /** Returns a delay, unless the group is known to have a backoff or a limit on attempts. */
  async #backoff(): Promise<object> {
    const { api, group } = this.claims;
    const sql = `SELECT options::jsonb AS options FROM system.consumer_groups
                 WHERE topic_id = $1 AND group_id = $2 LIMIT 1`;
    const asking = api.sql(statement(sql, [this.message.topic_id, group]));
    const [body] = await asking.catch(() => []);
    type Group = { options: { backoff_ms: number; max_deliveries: number | null } | null };
    const options = api.result<Group>(body).rows[0]?.options;
    if (options?.backoff_ms || options?.max_deliveries) return {};
    return { delay_ms: Math.min(2 ** (this.message.deliveries - 1), BACKOFF_MAX_SECONDS) * 1000 };
  }

  async #noticingLoss<T>(request: Promise<T>): Promise<T> {
    try {
      return await request;
    } catch (error) {
      this.noticeLoss(error);
      throw error;
    }
  }

  #lose(cause: unknown): void {
    this.isLost = true;
    this.end(cause);
  }

  #own(verb: string): Statement {
    const [topic, group] = [qualified(this.message.topic_id), literal(this.claims.group)];
    return statement(`${verb} ${topic} GROUP ${group} LEASE $1`, [this.id]);
  }

  async #post(api: Api, route: string, fields: object): Promise<void> {
    const body = { ...this.fence, ...fields };
    await api.json({ ...this.#brief, path: `/v1/api/topics/${route}`, body });
  }
}
