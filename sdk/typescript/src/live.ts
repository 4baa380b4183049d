// Keeps a copy of the rows of a table.

import { noteShown, type Shown } from "./answers.js";
import type { Api } from "./api.js";
import { batches, search, subscriber, type Change, type Query } from "./follow.js";
import { notify } from "./platform.js";
import { withLogIndex } from "./sql.js";
import type { User } from "./user.js";
import { onAbort } from "./waiting.js";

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
  /** The rows are those as of this log index. A table in memory has none. */
  logIndex?: number;
}

/** The rows of a table. They are followed while somebody subscribes or iterates. */
export class LiveRows<R> implements AsyncIterable<R[]> {
  #state: LiveState<R> = { rows: [], status: "loading" };
  readonly #rows = new Map<string, R>();
  /** The changes of a commit whose end has not arrived. */
  #uncommitted: Change<R>[] = [];
  #position: string | undefined;
  /** Set for a table in memory. */
  #shown: Shown | undefined;
  readonly #listeners = new Set<() => void>();
  readonly #page = (globalThis as { document?: Partial<Document> }).document;
  #following: AbortController | undefined;
  /** The user whose rows these are. */
  #user: User | undefined;
  /** Set while another user would end the subscription, which is also the case in a hidden tab. */
  #releaseUser: (() => void) | undefined;

  constructor(
    private readonly api: Api,
    private readonly table: string,
    private readonly options: LiveOptions,
  ) {
    // Report a bad condition to the caller.
    search(options);
  }

  /** Returns the same object until something changes. */
  readonly getSnapshot = (): LiveState<R> => {
    if (this.#user?.signal.aborted) {
      // Never show the rows of a user who is no longer signed in.
      const { error } = this.#state;
      this.#state = error ? { rows: [], status: "failed", error } : { rows: [], status: "loading" };
      this.#user = this.#position = this.#shown = undefined;
      this.#rows.clear();
    }
    return this.#state;
  };

  /** Calls `listener` after each change, until the returned function is called. */
  readonly subscribe = (listener: (state: LiveState<R>) => void): (() => void) => {
    const call = (): void => notify(() => listener(this.getSnapshot()));
    this.#listeners.add(call);
    this.#adjust();
    return () => {
      this.#listeners.delete(call);
      this.#adjust();
    };
  };

  /** Yields all rows, at first and after changes. A slow reader skips states. */
  async *[Symbol.asyncIterator](): AsyncGenerator<R[]> {
    let wake = (): void => undefined;
    const unsubscribe = this.subscribe(() => wake());
    try {
      for (let shown; ;) {
        const { rows, status, error } = this.getSnapshot();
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
    if (isUsed) {
      this.#page?.addEventListener?.("visibilitychange", this.#adjust);
    } else {
      this.#page?.removeEventListener?.("visibilitychange", this.#adjust);
      this.#releaseUser?.();
      this.#releaseUser = undefined;
    }
    if (isUsed && (this.options.whileHidden || !this.#page?.hidden)) {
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
    try {
      const user = await subscriber(this.api, signal);
      // The user may have changed while nobody has subscribed.
      if (this.#user?.signal.aborted) this.#publish(this.getSnapshot());
      signal.throwIfAborted();
      this.#user = user;
      this.#releaseUser ??= onAbort(user.signal, (error) => this.#fail(error));
      this.#uncommitted = [];
      if (this.#position === undefined) this.#rows.clear();
      const options = { ...this.options, after: this.#position, signal };
      for await (const changes of batches<R>(this.api, user, this.table, options)) {
        signal.throwIfAborted();
        this.#apply(changes);
      }
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    this.#following?.abort();
    this.#publish({ rows: this.#state.rows, status: "failed", error: error as Error });
  }

  /** Applies the whole commits among these changes. No changes mean a broken connection. */
  #apply(changes: Change<R>[]): void {
    let isLive = this.#state.status === "live" && changes.length > 0;
    let last: Change<R> | undefined;
    for (const change of changes) {
      this.#uncommitted.push(change);
      if ("more" in change && change.more) continue;
      if (change.kind === "ready" || change.kind === "reset") isLive = change.kind === "ready";
      if (change.kind === "ready") {
        this.#shown = change.durable === false ? (this.#shown ?? new Map()) : undefined;
      }
      for (const each of this.#uncommitted.splice(0)) {
        if (each.kind === "reset") this.#rows.clear();
        else if (each.kind === "delete") this.#rows.delete(each.key);
        else if (each.kind !== "ready") this.#rows.set(each.key, each.row);
      }
      [this.#position, last] = [change.position, change];
    }
    if (isLive && last) {
      const rows = [...this.#rows.values()];
      if (this.#shown) noteShown(rows, this.#shown);
      this.#publish({ rows, status: "live" }, last.logIndex);
    } else if (!isLive && this.#state.status === "live") {
      // Until `ready`, keep showing the last complete rows.
      this.#publish({ ...this.#state, status: "reconnecting" }, this.#state.logIndex);
    }
  }

  #publish(state: LiveState<R>, logIndex?: number): void {
    this.#state = withLogIndex(state, logIndex);
    for (const call of [...this.#listeners]) call();
  }
}
