// Keeps a copy of the rows of a table.

import type { Api } from "./api.js";
import { batches, search, type Change, type Query } from "./follow.js";

export interface LiveOptions extends Query {
  /** Stay connected in a hidden tab. Without TLS, all tabs share six connections to a node. */
  whileHidden?: boolean;
}

export interface LiveState<R> {
  /** The first rows in the order of the primary key, then new ones in commit order. */
  rows: R[];
  /** The rows may be out of date unless this is `live`. `failed` is final. */
  status: "loading" | "live" | "reconnecting" | "failed";
  error?: Error;
}

const page = (globalThis as { document?: Document }).document;

/** The rows of a table. They are followed while somebody subscribes or iterates. */
export class LiveRows<R> implements AsyncIterable<R[]> {
  #state: LiveState<R> = { rows: [], status: "loading" };
  readonly #rows = new Map<string, R>();
  readonly #listeners = new Set<() => void>();
  #position: string | undefined;
  #following: AbortController | undefined;

  constructor(
    private readonly api: Api,
    private readonly table: string,
    private readonly options: LiveOptions,
  ) {
    // Report a bad condition to the caller.
    search(options);
  }

  /** Returns the same object until something changes. */
  readonly getSnapshot = (): LiveState<R> => this.#state;

  /** Calls `listener` after each change, until the returned function is called. */
  readonly subscribe = (listener: (state: LiveState<R>) => void): (() => void) => {
    const notify = (): void => listener(this.#state);
    this.#listeners.add(notify);
    this.#adjust();
    return () => {
      this.#listeners.delete(notify);
      this.#adjust();
    };
  };

  /** Yields all rows, at first and after changes. A slow reader skips states. */
  async *[Symbol.asyncIterator](): AsyncGenerator<R[]> {
    let wake = (): void => undefined;
    const unsubscribe = this.subscribe(() => wake());
    try {
      for (let shown; ;) {
        const { rows, status, error } = this.#state;
        if (error) throw error;
        if (status === "live" && rows !== shown) yield (shown = rows);
        else await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      unsubscribe();
    }
  }

  /** Connects or disconnects. */
  readonly #adjust = (): void => {
    const isUsed = this.#listeners.size > 0;
    if (isUsed) page?.addEventListener("visibilitychange", this.#adjust);
    else page?.removeEventListener("visibilitychange", this.#adjust);
    if (isUsed && (this.options.whileHidden || !page?.hidden)) {
      if (this.#following || this.#state.error) return;
      this.#following = new AbortController();
      void this.#follow(this.#following.signal);
    } else if (this.#following) {
      this.#following.abort();
      this.#following = undefined;
      this.#apply([]);
    }
  };

  async #follow(signal: AbortSignal): Promise<void> {
    const options = { ...this.options, after: this.#position, signal };
    if (options.after === undefined) this.#rows.clear();
    try {
      for await (const changes of batches<R>(this.api, this.table, options)) {
        signal.throwIfAborted();
        this.#apply(changes);
      }
    } catch (error) {
      if (signal.aborted) return;
      this.#publish({ rows: this.#state.rows, status: "failed", error: error as Error });
    }
  }

  #apply(changes: Change<R>[]): void {
    let isLive = this.#state.status === "live" && changes.length > 0;
    for (const change of changes) {
      this.#position = change.position;
      if (change.kind === "ready" || change.kind === "reset") isLive = change.kind === "ready";
      if (change.kind === "reset") this.#rows.clear();
      else if (change.kind === "delete") this.#rows.delete(change.key);
      else if (change.kind !== "ready") this.#rows.set(change.key, change.row);
    }
    // Until `ready`, keep showing the last complete rows.
    if (isLive) this.#publish({ rows: [...this.#rows.values()], status: "live" });
    else if (this.#state.status === "live")
      this.#publish({ ...this.#state, status: "reconnecting" });
  }

  #publish(state: LiveState<R>): void {
    this.#state = state;
    for (const notify of [...this.#listeners]) notify();
  }
}
