// Asks for the messages of a group, and gets back those whose response was lost.

import { uniqueId, type Api } from "./api.js";
import { Commits } from "./commits.js";
import { DuetError } from "./errors.js";
import type { Delivery } from "./lease.js";
import { workerName } from "./platform.js";
import type { Statement } from "./sql.js";

const CONSUME = "/v1/api/topics/consume";
/** The most ids that a consume can have. */
const ABANDONED_MAX = 64;
const ABANDONED_KEPT = 1024;

function isDelivery({ messages, has_more: hasMore }: Record<string, unknown>): boolean {
  return Array.isArray(messages) && typeof hasMore === "boolean";
}

/** The requests of a worker that can lease a message. Each has an id. */
export class Claims {
  /** The ids of claims that may have leased a message without the worker's knowledge. */
  #abandoned: string[] = [];
  readonly workerName = workerName();
  readonly commits: Commits;

  constructor(
    readonly api: Api,
    readonly topic: string,
    readonly group: string,
    readonly leaseSeconds: number,
  ) {
    this.commits = new Commits(api);
  }

  get hasAbandoned(): boolean {
    return this.#abandoned.length > 0;
  }

  /** Waits for a message, in one attempt. The leader first releases the abandoned claims. */
  async poll(waitSeconds: number): Promise<Delivery> {
    const [id, listed] = [uniqueId(), this.#abandoned.slice(0, ABANDONED_MAX)];
    const body = {
      topic_id: this.topic,
      group_id: this.group,
      consumer_id: this.workerName,
      start: "Earliest",
      limit: 1,
      timeout_seconds: waitSeconds,
      ...this.#terms(),
      column_types: true,
      claim_id: id,
      abandoned_claims: listed.length > 0 ? listed : undefined,
    };
    const request = { path: CONSUME, body, timeoutSeconds: waitSeconds + 3, isGenuine: isDelivery };
    try {
      const delivery = await this.api.json<Delivery>({ ...request, repeat: "never", isPoll: true });
      this.#abandoned = this.#abandoned.filter((each) => !listed.includes(each));
      return delivery;
    } catch (error) {
      if (error instanceof DuetError && error.maybeApplied) this.#abandon(id);
      throw error;
    }
  }

  /** Commits statements that end with an ACK, and leases the next message if one is ready. */
  async commitAndTake(
    api: Api,
    statements: Statement[],
    signal: AbortSignal,
  ): Promise<Delivery | undefined> {
    const id = uniqueId();
    let hasFailed = false;
    let delivery: Delivery | undefined;
    try {
      const noting = api.with({ onFailure: () => (hasFailed = true) });
      const names = { claim_id: id, consumer_id: this.workerName };
      const fields = { next: this.#terms(), column_types: true, ...names };
      const commit = noting.commitOf(statements, fields);
      delivery = (await this.commits.send<{ next?: Delivery }>(commit, signal)).next;
      return delivery;
    } finally {
      // The response to a repeated commit lacks the message that the first attempt has leased.
      if (hasFailed && !delivery?.messages.length) this.#abandon(id);
    }
  }

  #terms(): object {
    return { lease_seconds: this.leaseSeconds, payload_format: "json" };
  }

  #abandon(id: string): void {
    // The first claims of an outage are those most likely to have leased something.
    if (this.#abandoned.length < ABANDONED_KEPT) this.#abandoned.push(id);
  }
}
