// The position of one subscription, and the events that its reader has not taken yet.

import type { Row } from "./values.js";
import { abortable } from "./waiting.js";

/** A query as the server takes it. */
export interface Selection {
  where?: string;
  columns?: string;
  last?: number;
}

/** An event as the server sends it, or `broken` in the place of a broken connection. */
export interface Event {
  kind: string;
  id?: string;
  data?: { key: string; row: Row; more?: boolean; durable?: boolean };
  /** The number of characters that it had in the stream. */
  size: number;
}

/** A reader lags if more than this many characters wait for it. */
const LAG_CHARACTERS = 4 * 2 ** 20;
const BATCH_CHARACTERS = 2 ** 16;

/** A subscription outlives its connections. Its reader notices only those that break. */
export class Subscription {
  readonly #end = new AbortController();
  /** Aborted when the reader has left. */
  readonly signal = this.#end.signal;
  /** The failures since the last `ready`. */
  failures = 0;
  readonly #queue: Event[] = [];
  #size = 0;
  /** The number of first rows so far. They have no position, so a new connection repeats them. */
  #firstRows = 0;
  /** False while the reader waits for `ready`. */
  #isReady = false;
  #isWithinCommit = false;
  #failure: { error: unknown } | undefined;
  #wakeReader = (): void => undefined;
  #wakeWriter = (): void => undefined;

  constructor(
    readonly table: string,
    readonly selection: Selection,
    /** The id of the last event, behind which a new connection continues. */
    public position: string | undefined,
    /** True if it needs `ready` after the commits of other such subscriptions. */
    readonly isTogether = false,
  ) {}

  get isLagging(): boolean {
    return this.#size > LAG_CHARACTERS;
  }

  get isWithinFirstRows(): boolean {
    return this.#firstRows > 0;
  }

  push(event: Event): void {
    const { kind, id, data } = event;
    const isRedundant =
      kind === "ready" && this.#isReady && !this.#isWithinCommit && !this.isTogether;
    this.position = kind === "row" || kind === "reset" ? undefined : id;
    this.#firstRows = kind === "row" ? this.#firstRows + 1 : 0;
    this.#isWithinCommit = data?.more === true;
    if (kind === "ready" || kind === "reset") this.#isReady = kind === "ready";
    if (kind === "ready") this.failures = 0;
    if (!isRedundant) this.#enqueue(event);
  }

  /** Tells the reader that its rows may be out of date until the next `ready`. */
  interrupt(): void {
    this.#isReady = false;
    if (this.#queue.at(-1)?.kind !== "broken") this.#enqueue({ kind: "broken", size: 0 });
  }

  /** Takes back the first rows so far, because they will come again. */
  rewind(): void {
    for (; this.#firstRows > 0 && this.#queue.at(-1)?.kind === "row"; this.#firstRows -= 1) {
      this.#size -= this.#queue.pop()?.size ?? 0;
    }
    if (this.#firstRows > 0) this.push({ kind: "reset", size: 0 });
  }

  /** Ends the subscription after the events that wait. */
  fail(error: unknown): void {
    this.#failure = { error };
    this.#wakeReader();
  }

  /** Ends the subscription at once. */
  close(reason?: unknown): void {
    this.#end.abort(reason);
  }

  /** Waits for the next events. Returns none for a broken connection. */
  async take(): Promise<Event[]> {
    this.signal.throwIfAborted();
    while (this.#queue.length === 0) {
      if (this.#failure) throw this.#failure.error;
      await abortable(new Promise<void>((wake) => (this.#wakeReader = wake)), this.signal);
    }
    let [count, size] = [0, 0];
    for (const event of this.#queue) {
      if (event.kind === "broken" || size >= BATCH_CHARACTERS) break;
      [count, size] = [count + 1, size + event.size];
    }
    if (count === 0) this.#queue.shift();
    this.#size -= size;
    this.#wakeWriter();
    return this.#queue.splice(0, count);
  }

  /** Waits until the reader no longer lags, or until it has taken everything. */
  async room(until: "some" | "all", signal = this.signal): Promise<void> {
    while (until === "some" ? this.isLagging : this.#queue.length > 0) {
      await abortable(new Promise<void>((wake) => (this.#wakeWriter = wake)), signal);
    }
  }

  #enqueue(event: Event): void {
    this.#queue.push(event);
    this.#size += event.size;
    this.#wakeReader();
  }
}
