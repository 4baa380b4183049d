// Finds jobs by their group, state, user and key, a page at a time.
//
// SQL finds candidates in the history and among the unfinished messages. Their records then decide,
// so a search agrees with the states that the list shows.

import type { Client } from "duetdb";

import { historyOf, idOf, loadRecords, remains, type History } from "./history";
import { queuesOf, ranges, type Topic } from "./load";
import { hasUnlistedSteps, isFailedTool, MAY_HAVE_ERROR, notesOf } from "./notes";
import { byAge, inTurns, PAGE_MESSAGES, readOne, type Filter, type Message } from "./read";
import { stateOf, type State } from "./state";

type Conditions = { pending?: string; attempt?: string };

/** For each state, the conditions that its unfinished message, and one of its attempts, meets. */
export const SEARCHED_STATES = {
  queued: { pending: "state = 'ready' AND attempts = 0", attempt: "outcome = 'released'" },
  blocked: { pending: "state = 'blocked'" },
  running: { pending: "state = 'running'", attempt: "outcome IS NULL" },
  retrying: {
    pending: "state = 'delayed' OR state = 'ready' AND attempts > 0",
    attempt: "outcome IN ('failed', 'expired', 'released')",
  },
  waiting: { pending: "state = 'waiting'", attempt: "outcome = 'waiting'" },
  cancelling: { pending: "state = 'cancelled'", attempt: "outcome IS NULL" },
  cancelled: { attempt: "outcome = 'cancelled'" },
  done: { attempt: "outcome = 'done'" },
  "tool failed": { attempt: MAY_HAVE_ERROR },
  "steps unlisted": { attempt: "steps_omitted > 0" },
  "dead letter": { attempt: "outcome = 'dead_letter' AND redriven_at IS NULL" },
  dropped: { attempt: "outcome = 'dropped'" },
  redriven: { attempt: "redriven_at IS NOT NULL" },
  removed: { attempt: "outcome IN ('failed', 'expired', 'waiting', 'released')" },
} satisfies Partial<Record<State, Conditions>>;

export type SearchedState = keyof typeof SEARCHED_STATES;

/** An empty text stands for all topics or groups. */
export interface Search extends Filter {
  topic: string;
  group: string;
  state?: SearchedState;
  /** Returns the slowest of the messages that had an attempt, instead of the newest. */
  isBySlowness: boolean;
  /** Also reads the unfinished messages, which have no index by user or key. */
  readsPending: boolean;
  /** The `next` of the previous page. */
  from: number[];
}

export interface Page {
  messages: Message[];
  /** Missing on the last page. */
  next?: number[];
}

/** A message, and the position from which a search continues after it. */
type Candidate = [Message, number[]];

interface Reading {
  db: Client;
  query: Search;
  signal: AbortSignal;
}

const SEARCH_SECONDS = 120;
/** The offsets that the first query of a partition covers. Each further one covers more. */
const FIRST_SPAN_OFFSETS = 1_000;

/** Returns the conditions of the tables that a search must read. */
function conditionsOf({ state, readsPending, isBySlowness }: Search): Conditions {
  const all = { pending: "true", attempt: "true" };
  const { pending, attempt }: Conditions = state ? SEARCHED_STATES[state] : all;
  if (!readsPending || isBySlowness) return { attempt };
  return state && pending ? { pending } : { pending, attempt };
}

/** Returns the first candidates of each table. `where` and `order` are further SQL. */
async function find(
  { db, query, signal }: Reading,
  { where, order, limit }: { where: string; order: string; limit: number },
): Promise<Message[]> {
  const { topic, group, user, key } = query;
  const named = { topic_id: topic, group_id: group, user_id: user, key };
  const given = Object.entries(named).filter(([, value]) => value);
  const all = [...given.map(([name], at) => `"${name}" = $${at + 1}`), where].join(" AND ");
  async function read(sql: string): Promise<Message[]> {
    const options = { signal, timeoutSeconds: SEARCH_SECONDS };
    const params = given.map(([, value]) => value);
    type Row = Parameters<typeof remains>[0];
    return (await db.sql<Row>(sql, params, options)).rows.map(remains);
  }
  const [place, { pending, attempt }] = [`topic_id, partition_id, "offset"`, conditionsOf(query)];
  // The user and the key of an unfinished message would cost a read of that message.
  // It has no time either, and offsets give an order only within a partition.
  const unfinished = `SELECT DISTINCT ${place} FROM (
      SELECT ${place}, dense_rank() OVER (
        PARTITION BY topic_id, partition_id ORDER BY "offset" DESC) AS depth
      FROM system.pending_messages WHERE ${all} AND (${pending})) AS numbered
    WHERE depth <= ${limit}`;
  // The total time needs all attempts at a message, also those that miss the condition.
  const [before, after] = query.isBySlowness ? [true, `bool_or(${attempt})`] : [attempt, true];
  const attempted = `SELECT * FROM (
      SELECT ${place}, user_id, "key", min(queued_at) AS queued_at,
        max(coalesce(ended_at, now())) AS ended_at
      FROM system.deliveries WHERE ${all} AND (${before})
      GROUP BY ${place}, user_id, "key" HAVING ${after}) AS found
    ORDER BY ${order} LIMIT ${limit}`;
  // In this order, a message that ends between the queries is still found.
  const rows = [
    ...(pending ? await read(unfinished) : []),
    ...(attempt ? await read(attempted) : []),
  ];
  return [...new Map(rows.map((row) => [idOf(row), row])).values()];
}

function whole({ db, signal }: Reading, all: Message[]): Promise<Message[]> {
  return inTurns(all, async (known) => (await readOne(db, known, signal)) ?? known);
}

/** Yields the candidates of all topics, or the slowest. A position is the number of earlier ones. */
async function* ranked(reading: Reading): AsyncGenerator<Candidate> {
  const { isBySlowness, from } = reading.query;
  const order = `${isBySlowness ? "ended_at - queued_at" : "queued_at"} DESC, "offset" DESC`;
  for (let at = from[0] ?? 0, limit = at + PAGE_MESSAGES + 1; ; limit *= 2) {
    const found = await find(reading, { where: "true", order, limit });
    const sorted = isBySlowness ? found : (await whole(reading, found)).sort(byAge);
    const further = sorted.slice(at, limit);
    for (const message of isBySlowness ? await whole(reading, further) : further) {
      yield [message, [(at += 1)]];
    }
    if (found.length < limit) return;
  }
}

/**
 * Yields the candidates of a topic, newest first. It searches each partition backwards, so it reads
 * no further than its caller does. A position has the offset of the last candidate in each.
 */
async function* newest(reading: Reading, topic: Topic): AsyncGenerator<Candidate> {
  const { db, query, signal } = reading;
  const all = topic.partitions.map((_, partition_id) => ({ topic_id: topic.id, partition_id }));
  const found = (await ranges(db, all, signal)).get(topic.id) ?? [];
  const position = found.map(({ next }, at) => Math.min(query.from[at] ?? next, next));
  // With a user, the history's index narrows a query better than a range of offsets.
  const firstSpan = query.user ? Infinity : FIRST_SPAN_OFFSETS;
  const share = Math.ceil(PAGE_MESSAGES / position.length) + 1;
  // `unused` has the candidates from `end` on.
  const cursors = position.map((end, at) => ({ at, end, limit: share, unused: [] as Message[] }));

  async function fill(cursor: (typeof cursors)[number]): Promise<void> {
    const { at, limit } = cursor;
    for (let span = firstSpan; cursor.unused.length === 0 && cursor.end > 0; span *= 4) {
      const start = Math.max(cursor.end - span, 0);
      const where = `partition_id = ${at} AND "offset" >= ${start} AND "offset" < ${cursor.end}`;
      const rows = await find(reading, { where, order: `"offset" DESC`, limit });
      const first = rows.sort((a, b) => b.offset - a.offset).slice(0, limit);
      cursor.unused = await whole(reading, first);
      cursor.end = first[limit - 1]?.offset ?? start;
    }
    cursor.limit = PAGE_MESSAGES + 1;
  }

  for (;;) {
    await inTurns(
      cursors.filter(({ unused, end }) => unused.length === 0 && end > 0),
      fill,
    );
    const [message] = cursors.flatMap(({ unused }) => unused.slice(0, 1)).sort(byAge);
    if (!message) return;
    cursors[message.partition_id]?.unused.shift();
    position[message.partition_id] = message.offset;
    yield [message, [...position]];
  }
}

function isIn(state: SearchedState, history: History): boolean {
  if (state === "tool failed") return notesOf(history).some(isFailedTool);
  if (state === "steps unlisted") return hasUnlistedSteps(history);
  if (state === "redriven") return history.deliveries.some((delivery) => delivery.redriven_at);
  return stateOf(history) === state;
}

export async function search(
  db: Client,
  topics: Topic[],
  query: Search,
  signal: AbortSignal,
): Promise<Page> {
  const [reading, { state, group }] = [{ db, query, signal }, query];
  async function matching(all: Candidate[]): Promise<Candidate[]> {
    if (!state) return all;
    const places = all.map(([message]) => message);
    const records = await loadRecords(db, places, 1, signal);
    return all.filter(([message]) =>
      queuesOf(topics, message, group).some(({ name }) =>
        isIn(state, historyOf(records, message, name)),
      ),
    );
  }
  const topic = !query.isBySlowness && topics.find((each) => each.id === query.topic);
  const [found, batch]: [Candidate[], Candidate[]] = [[], []];
  for await (const candidate of topic ? newest(reading, topic) : ranked(reading)) {
    if (batch.push(candidate) > PAGE_MESSAGES) found.push(...(await matching(batch.splice(0))));
    if (found.length > PAGE_MESSAGES) break;
  }
  found.push(...(await matching(batch)));
  const page = found.slice(0, PAGE_MESSAGES);
  const next = found.length > PAGE_MESSAGES ? page.at(-1)?.[1] : undefined;
  return { messages: page.map(([message]) => message), next };
}
