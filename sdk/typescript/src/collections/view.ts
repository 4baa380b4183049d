// Hands commits to a collection of TanStack DB.

import { createCollection, type PendingMutation, type SyncConfig } from "@tanstack/db";

import { notify } from "../platform.js";
import type { Row } from "../values.js";
import { isProvisional, type Key } from "./table.js";

/** The functions with which TanStack DB lets a source fill a collection. */
export type Sync = Parameters<SyncConfig<Row, Key>["sync"]>[0];

type Message = Parameters<Sync["write"]>[0];

/** The changes of one table in a commit. */
export interface Commit {
  logIndex: number;
  /** The new rows, and undefined for deleted ones. */
  rows: Map<Key, Row | undefined>;
  /** True if these are all rows of the collection. */
  isComplete: boolean;
}

/**
 * The lowest log index at which the database can have stored an optimistic row under another key.
 * It is infinite until the row is sent.
 */
export const storedFrom = new WeakMap<object, number>();

/** The rows that a collection has got from the database. */
export class View {
  readonly rows = new Map<Key, Row>();
  hasLoaded = false;
  /** The log index of the latest commit that has added a row. */
  #lastAdded = 0;

  constructor(private readonly sync: Sync) {}

  /**
   * TanStack DB holds commits back while a write of their collection is in flight. Returns the end
   * of that time, or undefined if there is no such write.
   */
  held(): Promise<void> | undefined {
    this.sync.begin();
    const shown = this.sync.commit();
    return shown instanceof Promise ? shown.catch(() => undefined) : undefined;
  }

  /**
   * Calls `listener` when the `held` commits appear. If they cause events, that is before live
   * queries run, so that these see the listener's commits in the same step.
   */
  onRelease(held: Promise<void>, listener: () => void): void {
    const check = (): void => void (this.#hasNoWrite() && listener());
    const events = this.sync.collection.subscribeChanges(check, { includeInitialState: false });
    void held.then(() => (events.unsubscribe(), listener()));
  }

  /** Only TanStack DB's internal state tells whether a write is in flight. */
  #hasNoWrite(): boolean {
    return this.sync.collection._state?.hasPersistingTransaction?.() === false;
  }

  /** Shows the held commits and these, even if a write is in flight. */
  showAtOnce(commits: Commit[]): void {
    const { collection, begin, truncate, write, commit } = this.sync;
    if (this.#hasNoWrite()) {
      // A write of several collections may just be ending. It would release them one by one.
      notify(() => {
        collection._state.onTransactionStateChange();
        collection._state.commitPendingTransactions();
      });
      return this.show(commits);
    }
    this.show(commits);
    this.#hideCopies();
    // Only a replacement of all rows gets past a write.
    begin();
    truncate({ markReady: false });
    for (const [key, value] of this.rows) write({ type: "insert", key, value } as Message);
    notify(() => void commit());
  }

  /** Returns the mutations in flight whose keys no stored row has. */
  #unstored(): PendingMutation<Row>[] {
    const { collection } = this.sync;
    return [...(collection._state?.transactions?.values() ?? [])]
      .flatMap(({ state, mutations }) =>
        state === "persisting" ? (mutations as PendingMutation<Row>[]) : [],
      )
      .filter((it) => it.collection === collection && !this.rows.has(it.key as Key));
  }

  /** Withdraws the optimistic rows that would stand beside their stored ones after a replacement. */
  #hideCopies(): void {
    for (const it of this.#unstored()) {
      if ((storedFrom.get(it.modified) ?? Infinity) <= this.#lastAdded) it.optimistic = false;
    }
  }

  /** Shows commits in one step. After a reset, only the rows that differ cause events. */
  show(commits: Commit[]): void {
    if (commits.length === 0) return;
    const { begin, truncate, write, commit, markReady } = this.sync;
    begin();
    // This makes the first rows appear even if a write is in flight.
    const isFirst = !this.hasLoaded;
    if (isFirst) truncate({ markReady: false });
    this.hasLoaded = true;
    for (const { logIndex, rows, isComplete } of commits) {
      for (const key of isComplete ? this.rows.keys() : [])
        if (!rows.has(key)) rows.set(key, undefined);
      for (const [key, value] of rows) {
        const type = this.rows.delete(key) ? "update" : "insert";
        if (value) this.rows.set(key, value);
        if (value && type === "insert") this.#lastAdded = logIndex;
        write(value ? ({ type, key, value } as Message) : { type: "delete", key });
      }
    }
    if (isFirst) this.#hideCopies();
    // A listener of the collection can throw.
    notify(() => void commit());
    if (isFirst) notify(markReady);
  }

  /**
   * Keeps optimistic rows visible until the held commits appear, also if the database has given
   * them other keys. TanStack DB does that only for the keys which those commits name.
   */
  replace(keys: Key[]): void {
    const gone = keys.filter((key) => !this.rows.has(key)).map((key) => [key, undefined] as const);
    if (gone.length > 0) this.show([{ logIndex: 0, rows: new Map(gone), isComplete: false }]);
  }

  /** Does the same for all rows in flight with provisional keys. */
  replaceProvisional(): void {
    const keys = this.#unstored().map((it) => it.key as Key);
    if (this.hasLoaded) this.replace(keys.filter(isProvisional));
  }

  /** Gives the collection the status `error`. */
  fail(error: unknown, { removesRows }: { removesRows: boolean }): void {
    if (removesRows) {
      this.sync.begin();
      this.sync.truncate({ markReady: false });
      notify(() => void this.sync.commit());
    }
    notify(() => this.sync.markError(error));
  }
}

let trigger: Sync | undefined;
let triggers = 0;

/**
 * Runs `work` so that live queries see its commits to several collections in one step. They run
 * after the outermost listener of any collection, so `work` runs in the listener of a private one.
 */
export function inOneStep(work: () => void): void {
  if (!trigger) {
    const sync = (given: Sync): void => (trigger = given).markReady();
    createCollection<Row, Key>({ getKey: () => 0, startSync: true, gcTime: 0, sync: { sync } });
  }
  const { collection, begin, write, commit } = trigger as Sync;
  const listener = collection.subscribeChanges(work, { includeInitialState: false });
  begin();
  write({ type: "update", value: { count: (triggers += 1) } });
  notify(() => void commit());
  listener.unsubscribe();
}
