// Collections for TanStack DB, which adds live joins and optimistic writes.

import {
  BTreeIndex,
  type CollectionConfig,
  type PendingMutation,
  type UtilsRecord,
} from "@tanstack/db";

import { apis, once, type Api } from "./api.js";
import type { Client } from "./client.js";
import { Feed, type CollectionOptions } from "./collections/feed.js";
import { Group } from "./collections/group.js";
import { rowWithIntegers, type CollectionRow } from "./collections/integers.js";
import { isProvisional, keyOf, type Key } from "./collections/table.js";
import { storedFrom, View, type Sync } from "./collections/view.js";
import { QUERY, search } from "./follow.js";
import { checked, FLAG } from "./options.js";
import type { Row } from "./values.js";

export { integer, type Integer } from "./collections/integers.js";
export type { CollectionOptions, CollectionRow };

export interface DuetUtils extends UtilsRecord {
  /** Waits until the client's collections have passed the `logIndex` of a write's result. */
  awaitLogIndex: (logIndex: number | undefined) => Promise<void>;
}

/** The argument of `createCollection`. */
export type DuetCollectionConfig<R extends object> = Omit<
  CollectionConfig<R, Key, never, DuetUtils>,
  "schema" | "utils"
> & { utils: DuetUtils };

/** A row in memory has no log index. Its write ends when it arrives, or after this time. */
const IN_MEMORY_SECONDS = 0.5;

/** TanStack DB passes optimistic rows through a schema, so they get the forms of stored ones. */
const SCHEMA = {
  "~standard": {
    version: 1,
    vendor: "duetdb",
    validate: (row: Row) => ({ value: rowWithIntegers(row) }),
  },
};

const groups = new WeakMap<Client, Group>();
/** The source of each collection. */
const sources = new WeakMap<object, { api: Api; group: Group; feed: Feed }>();

/** Returns the options of a collection that follows a table, and writes its mutations to it. */
export function duetCollection<R extends object = Row>(
  client: Client,
  table: string,
  options: CollectionOptions = {},
): DuetCollectionConfig<CollectionRow<R>> {
  const api = apis.get(client);
  if (!api) throw new TypeError("the first argument must be a Client");
  if (typeof table !== "string") throw new TypeError("the name of the table must be a string");
  const settings = checked(options, { ...QUERY, whileHidden: FLAG });
  // Report a bad condition to the caller.
  search(settings);
  const group = groups.get(client) ?? new Group();
  groups.set(client, group);
  let latest: Feed | undefined;

  const sync = (given: Sync): (() => void) => {
    const feed = (latest = new Feed(api, api.name(table), settings, new View(given)));
    sources.set(given.collection, { api, group, feed });
    group.add(feed);
    return () => feed.cleanUp();
  };
  const awaitLogIndex = async (logIndex: number | undefined): Promise<void> => {
    if (logIndex === undefined || !Number.isSafeInteger(logIndex)) {
      throw new TypeError(`expected the logIndex of a write's result, but got ${logIndex}`);
    }
    await group.connected(async () => {
      // The write is committed, so the failure of a collection must not roll it back.
      await latest?.loaded().catch(() => undefined);
      await group.passed(logIndex);
      // The caller's write is about to end, and may have inserted into any collection.
      for (const feed of group.feeds) feed.view.replaceProvisional();
    });
  };
  const getKey = (row: Row): Key => {
    const key = keyOf(row, latest?.table);
    // A program with its own SQL can send the row at any time from now on.
    if (isProvisional(key) && !storedFrom.has(row)) storedFrom.set(row, (latest?.passed ?? 0) + 1);
    return key;
  };
  const config: DuetCollectionConfig<Row> = {
    getKey,
    sync: { sync, rowUpdateMode: "full" },
    // Without indexes, a join reads whole collections.
    autoIndex: "eager",
    defaultIndexType: BTreeIndex,
    onInsert: commitMutations,
    onUpdate: commitMutations,
    onDelete: commitMutations,
    utils: { awaitLogIndex },
  };
  return { ...config, schema: SCHEMA } as unknown as DuetCollectionConfig<CollectionRow<R>>;
}

/**
 * Commits the mutations of a transaction together, and waits until the collections have passed that
 * commit. It is the `mutationFn` for transactions over several collections of one client.
 */
export async function commitMutations<R extends object>(params: {
  transaction: { mutations: readonly PendingMutation<R>[] };
}): Promise<void> {
  const mutations = params.transaction.mutations as readonly PendingMutation<Row>[];
  const first = mutations[0] && sources.get(mutations[0].collection);
  const writes = mutations.map((mutation) => {
    const source = sources.get(mutation.collection);
    if (source && source.group === first?.group) return { mutation, feed: source.feed };
    throw new TypeError("all collections of a transaction must come from the same client of Duet");
  });
  if (!first) return;
  const { api, group } = first;
  const feeds = [...new Set(writes.map(({ feed }) => feed))];
  const traced = api.traced();
  const inserts = writes.filter(({ mutation }) => mutation.type === "insert");
  const mayBeStoredFrom = (logIndex: number): void =>
    inserts.forEach(({ mutation }) => storedFrom.set(mutation.modified, logIndex));
  mayBeStoredFrom(Infinity);
  await group.connected(async () => {
    const results = await group.inTurn(async () => {
      await Promise.all(feeds.map((feed) => feed.loaded()));
      const user = await api.transport.userOfCall({});
      // The write must not run as a user who has signed in since.
      for (const feed of feeds) feed.user?.signal.throwIfAborted();
      const work = writes.flatMap(({ feed, mutation }) => feed.table?.statements(mutation) ?? []);
      if (work.length === 0) return [];
      mayBeStoredFrom(Math.max(group.lastWritten, ...feeds.map((feed) => feed.passed ?? 0)) + 1);
      const results = await traced.sql(work, { user, headers: once() });
      group.lastWritten = results.at(-1)?.receipt?.index ?? group.lastWritten;
      mayBeStoredFrom(group.lastWritten);
      return results;
    });
    if (feeds.some((feed) => feed.isInMemory)) {
      const haveArrived = (): boolean =>
        writes.every(({ feed, mutation }) => feed.view.rows.has(mutation.key as Key));
      await group.until(haveArrived, IN_MEMORY_SECONDS);
    } else {
      const hasChanged = results.some((result) => result.row_count > 0);
      await group.passed(results.at(-1)?.receipt?.index ?? 0, hasChanged ? undefined : 0);
    }
    for (const feed of feeds.filter(({ signal }) => !signal.aborted)) {
      const own = inserts.filter((write) => write.feed === feed);
      feed.view.replace(own.map(({ mutation }) => mutation.key as Key));
    }
  });
}
