// Tells the running handlers of a worker that their messages are cancelled.

import type { Claims } from "./claims.js";
import { DuetError } from "./errors.js";
import type { Lease } from "./lease.js";
import { literal, qualified, statement } from "./sql.js";
import { after, backoff, now, pause } from "./waiting.js";

/** Handlers that end sooner cause no request. It is also the least time from poll to poll. */
const SHORT_SECONDS = 0.2;
const POLL_SECONDS = 5;
/** The pause after an error that is not transient, such as a missing right. */
const REFUSED_SECONDS = 60;

interface Row {
  lease_id: string;
  position: bigint;
  remaining_ms: bigint;
}

/** Keeps one long poll open, for as long as any handler has run for more than a moment. */
export class Cancels {
  /** The leases whose handlers run, and those of them that are not short. */
  readonly #running = new Set<Lease>();
  readonly #long = new Set<Lease>();
  /** The end of each lease in the last list. A lease can arrive after its cancel. */
  #ends = new Map<string, number>();
  /** The greatest position in that list. */
  #position = 0;
  #polling: AbortController | undefined;
  #nextAt = 0;

  constructor(private readonly claims: Claims) {}

  /** Passes a cancel on to the lease, until the returned function is called. */
  watch(lease: Lease): () => void {
    this.#running.add(lease);
    this.#tell(lease);
    const stopTimer = after(SHORT_SECONDS, () => {
      this.#long.add(lease);
      if (!this.#polling) void this.#follow((this.#polling = new AbortController()).signal);
    });
    return () => {
      stopTimer();
      this.#running.delete(lease);
      this.#long.delete(lease);
      if (this.#long.size > 0) return;
      this.#polling?.abort();
      this.#polling = undefined;
    };
  }

  #tell(lease: Lease): void {
    const end = this.#ends.get(lease.id);
    if (end !== undefined) lease.beginGrace(end - now());
  }

  async #follow(signal: AbortSignal): Promise<void> {
    for (let failures = 0; ;) {
      try {
        if (now() < this.#nextAt) await pause(this.#nextAt - now(), signal);
        this.#nextAt = now() + SHORT_SECONDS;
        await this.#poll(signal);
        failures = 0;
      } catch (error) {
        if (signal.aborted) return;
        const isTransient = error instanceof DuetError && (error.retryable || error.maybeApplied);
        this.#nextAt = now() + (isTransient ? backoff(failures++) : REFUSED_SECONDS);
      }
    }
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const { api, topic, group } = this.claims;
    const sql = `SHOW CANCELLED ${qualified(topic)} GROUP ${literal(group)}
                 WITH (after = $1, timeout_seconds = $2)`;
    const options = { signal, timeoutSeconds: POLL_SECONDS + 3, repeat: "never" } as const;
    const poll = statement(sql, [this.#position, POLL_SECONDS]);
    const [body] = await api.sql(poll, { ...options, isPoll: true });
    const { rows } = api.result<Row>(body);
    this.#ends = new Map(
      rows.map((row) => [row.lease_id, now() + Number(row.remaining_ms) / 1000]),
    );
    // The list of a node that lags can lack a cancel. The next poll then asks for it again.
    this.#position = rows.reduce((most, row) => Math.max(most, Number(row.position)), 0);
    for (const lease of this.#running) this.#tell(lease);
  }
}
