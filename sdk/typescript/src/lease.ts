// The requests that concern one leased message.

import { once, type Api, type RequestOptions } from "./api.js";
import { LeaseLost, Reject, RetryLater } from "./errors.js";
import { literal, qualified, result, statement, type Statement } from "./sql.js";
import { now, pause } from "./waiting.js";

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
  dead_letter?: DeadLetter;
}

export interface Delivery {
  messages: Message[];
  lease_id: string;
}

/** The server keeps 4 KiB of an error. */
const ERROR_CHARACTERS = 4096;
const BACKOFF_MAX_SECONDS = 300;

/** A worker's claim to a message. */
export class Lease {
  readonly #end = new AbortController();
  /** Aborted once the work can no longer be committed. */
  readonly signal = this.#end.signal;
  readonly #timeoutSeconds: number;

  constructor(
    readonly api: Api,
    private readonly group: string,
    private readonly seconds: number,
    readonly id: string,
    readonly message: Message,
  ) {
    // A node that hangs must not use up the lease, so leave time to try another one.
    this.#timeoutSeconds = Math.min(Math.max(seconds / 6, 1), 10);
  }

  /** Cancels the work on the message. */
  end(cause?: unknown): void {
    this.#end.abort(
      new LeaseLost("the worker no longer holds the message", "LEASE_LOST", { cause }),
    );
  }

  /** Extends the lease until it is ended, lost, or expires without a response. */
  async keep(): Promise<void> {
    let deadline;
    try {
      for (let extendedAt = now(); ;) {
        await pause(extendedAt + this.seconds / 3 - now(), this.signal);
        // After a stall of this process the lease may still hold, so ask at least once.
        const left = Math.max(extendedAt + this.seconds - now(), this.#timeoutSeconds);
        deadline = setTimeout(() => this.end(), left * 1000);
        extendedAt = now();
        await this.#post("extend", { lease_seconds: this.seconds }, { signal: this.signal });
        clearTimeout(deadline);
      }
    } catch (error) {
      clearTimeout(deadline);
      this.end(error);
    }
  }

  /** Commits a statement that may be repeated, if the lease still lasts. */
  async write(write: Statement): Promise<void> {
    const options = { signal: this.signal, timeoutSeconds: this.#timeoutSeconds };
    try {
      await this.api.sql([this.#own("FENCE"), write], options);
    } catch (error) {
      if (error instanceof LeaseLost) this.end();
      throw error;
    }
  }

  /**
   * Commits the writes together with the acknowledgement. With `wantsNext`, the same commit leases
   * the next message, if one is ready.
   */
  async commit(writes: Statement[], wantsNext: boolean): Promise<Lease | undefined> {
    const next = wantsNext ? { lease_seconds: this.seconds, payload_format: "json" } : undefined;
    const delivery = await this.api.acknowledge<Delivery>([...writes, this.#own("ACK")], next);
    const message = delivery?.messages[0];
    return message && new Lease(this.api, this.group, this.seconds, delivery.lease_id, message);
  }

  /** Returns the message to its group. */
  async release(reason: unknown): Promise<void> {
    let fields: object = { error: String(reason).slice(0, ERROR_CHARACTERS).toWellFormed() };
    if (reason instanceof RetryLater) {
      fields = { delay_ms: Math.round(reason.seconds * 1000), count_attempt: false };
    } else if (reason instanceof Reject) {
      fields = { ...fields, reject: true };
    } else if (await this.#retriesWithoutEnd()) {
      const seconds = Math.min(2 ** (this.message.deliveries - 1), BACKOFF_MAX_SECONDS);
      fields = { ...fields, delay_ms: seconds * 1000 };
    }
    await this.#post("nack", fields, { headers: once() });
  }

  /** Returns true if the group has neither a backoff nor a limit on attempts. */
  async #retriesWithoutEnd(): Promise<boolean> {
    const sql = `SELECT options::jsonb AS options FROM system.consumer_groups
                 WHERE topic_id = $1 AND group_id = $2 LIMIT 1`;
    const [body] = await this.api.sql(statement(sql, [this.message.topic_id, this.group]));
    type Group = { options: { backoff_ms: number; max_deliveries: number | null } | null };
    const options = result<Group>(body).rows[0]?.options;
    return !options?.backoff_ms && !options?.max_deliveries;
  }

  #own(verb: string): Statement {
    const topic = qualified(this.message.topic_id);
    return statement(`${verb} ${topic} GROUP ${literal(this.group)} LEASE $1`, [this.id]);
  }

  async #post(route: string, fields: object, options: RequestOptions): Promise<void> {
    await this.api.transport.json({
      ...options,
      path: `/v1/api/topics/${route}`,
      body: { topic_id: this.message.topic_id, group_id: this.group, lease_id: this.id, ...fields },
      timeoutSeconds: this.#timeoutSeconds,
      retrySeconds: this.seconds,
    });
  }
}
