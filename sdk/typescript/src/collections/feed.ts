// Follows the table of one collection, and gathers its events into commits.

import type { Api } from "../api.js";
import { logIndexOf, selection, subscriber, type Query } from "../follow.js";
import { LASTING } from "../request.js";
import { Streams } from "../streams.js";
import { Subscription, type Event } from "../subscription.js";
import type { User } from "../user.js";
import { abortable, onAbort } from "../waiting.js";
import { Table } from "./table.js";
import type { Commit, View } from "./view.js";

/** The number of commits that can wait for other feeds before the older ones are merged. */
const MAX_WAITING = 200;

export interface CollectionOptions extends Query {
  /** Keeps the client's collections connected in a hidden tab. */
  whileHidden?: boolean;
}

/** A feed lasts until its collection is cleaned up, or until an error that no retry can cure. */
export class Feed {
  readonly #end = new AbortController();
  readonly signal = this.#end.signal;
  /** Both are set before the first rows are shown. */
  user: User | undefined;
  table: Table | undefined;
  isInMemory = false;
  /** The commits that the collection has not got yet. */
  readonly #commits: Commit[] = [];
  /** The log index up to which all commits have arrived. It is undefined until the first rows. */
  passed: number | undefined;
  /** The collection cannot show its rows as of a lower log index than this. */
  earliest = 0;
  /** The id of the last event of the last whole commit. */
  #position: string | undefined;
  #connection: AbortController | undefined;
  #reopen: (() => void) | undefined;
  #releaseUser: (() => void) | undefined;
  #onLoaded = (): void => undefined;
  readonly #loaded = new Promise<void>((resolve) => (this.#onLoaded = resolve));

  constructor(
    private readonly api: Api,
    private readonly name: string,
    readonly options: CollectionOptions,
    readonly view: View,
  ) {}

  get commits(): readonly Commit[] {
    return this.#commits;
  }

  /** Waits until the collection has its first rows. Throws the error that has prevented that. */
  async loaded(): Promise<void> {
    if (!this.view.hasLoaded) await abortable(this.#loaded, this.signal);
  }

  /** Returns the log indexes of the commits that `show` would hand over. */
  due(logIndex: number): number[] {
    return this.#commits.map((commit) => commit.logIndex).filter((index) => index <= logIndex);
  }

  /** Hands the commits up to a log index to the collection. */
  show(logIndex: number, { isUrgent = false } = {}): void {
    if (this.signal.aborted) return;
    const due = this.#commits.splice(0, this.due(logIndex).length);
    this.earliest = Math.max(this.earliest, due.at(-1)?.logIndex ?? 0);
    if (isUrgent) this.view.showAtOnce(due);
    else this.view.show(due);
    if (this.view.hasLoaded) this.#onLoaded();
  }

  /** Limits the commits after a log index. The newer half stays, so that a slow feed can catch up. */
  mergeAfter(logIndex: number): void {
    if (this.#commits.length <= MAX_WAITING) return;
    const due = this.#commits.slice(0, this.due(logIndex).length);
    const waiting = this.#commits.length - due.length;
    if (waiting <= MAX_WAITING) return;
    const merged = this.#commits[due.length] as Commit;
    for (const commit of this.#commits.splice(due.length + 1, waiting - MAX_WAITING / 2)) {
      merged.logIndex = commit.logIndex;
      for (const [key, row] of commit.rows) {
        const isNeeded = row || this.view.rows.has(key) || due.some(({ rows }) => rows.has(key));
        if (isNeeded) merged.rows.set(key, row);
        else merged.rows.delete(key);
      }
    }
    this.earliest = Math.max(this.earliest, merged.logIndex);
  }

  /** Follows the table, and calls `onEvents` after events. */
  connect(onEvents: () => void): void {
    if (this.#connection || this.signal.aborted) return;
    const { signal } = (this.#connection = new AbortController());
    this.#follow(signal, onEvents).catch((error: unknown) => signal.aborted || this.#fail(error));
  }

  disconnect(): void {
    this.#connection?.abort();
    this.#connection = this.#reopen = undefined;
  }

  /** Makes the node confirm that the feed has every write that was committed before this call. */
  catchUp(): void {
    this.#reopen?.();
  }

  cleanUp(): void {
    this.#releaseUser?.();
    this.#close(new Error("the collection was cleaned up"));
  }

  #close(reason: unknown): void {
    this.disconnect();
    this.#commits.length = 0;
    this.#end.abort(reason);
  }

  #fail(error: unknown): void {
    this.#close(error);
    // Never show the rows of a user who is no longer signed in, even after an earlier error.
    this.view.fail(error, { removesRows: this.user?.signal.aborted === true });
  }

  async #follow(signal: AbortSignal, onEvents: () => void): Promise<void> {
    const user = this.user ?? (await subscriber(this.api, signal));
    signal.throwIfAborted();
    this.user = user;
    this.#releaseUser ??= onAbort(user.signal, (error) => this.#fail(error));
    const subscription = new Subscription(this.name, selection(this.options), this.#position, true);
    onAbort(signal, (reason) => subscription.close(reason));
    const streams = Streams.of(this.api.transport, user);
    streams.add(subscription);
    this.#reopen = () => streams.reopen(subscription);
    const lasting = this.api.with({ ...LASTING, isPoll: true, user, signal });
    let table = this.#position === undefined ? undefined : this.table;
    for (let commit = empty(table === undefined); ;) {
      for (const event of await subscription.take()) {
        signal.throwIfAborted();
        if (event.kind === "reset") {
          [table, commit] = [undefined, empty(true)];
          continue;
        }
        if (!table) {
          const columns = await lasting.schema(this.name);
          table = new Table(this.name, columns, lasting.decoders(columns, false));
          signal.throwIfAborted();
        }
        if (this.#add(commit, event, table)) commit = empty(false);
      }
      onEvents();
    }
  }

  /** Adds an event to a commit. Returns true if it was the last one. */
  #add(commit: Commit, { kind, id, data }: Event, table: Table): boolean {
    if (kind === "ready") {
      this.isInMemory = data?.durable === false;
    } else if (data) {
      const [key, row] = table.read(data);
      commit.rows.set(key, kind === "delete" ? undefined : row);
    }
    if (kind === "row" || id === undefined) return false;
    const logIndex = logIndexOf(id);
    commit.logIndex ||= logIndex;
    if (data?.more) return false;
    if (commit.isComplete) this.#commits.length = 0;
    // First rows, and those that a policy newly admits, stand for several commits.
    if (commit.isComplete || commit.logIndex < logIndex) this.earliest = logIndex;
    if (commit.isComplete || commit.rows.size > 0) this.#commits.push({ ...commit, logIndex });
    [this.table, this.passed, this.#position] = [table, logIndex, id];
    return true;
  }
}

function empty(isComplete: boolean): Commit {
  return { logIndex: 0, rows: new Map(), isComplete };
}
