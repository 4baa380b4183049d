// Reads the topics with their offsets and groups, and remembers their recent numbers.

import type { Client } from "duetdb";

import { address, quoted } from "../text";

export interface Source {
  table_id: string;
  op: string;
  payload_mode: string;
  filter_expr: string | null;
  key_expr?: string;
  deliver_at_expr?: string;
}

/** A consumer group in all partitions together. */
export interface Group {
  name: string;
  lag: number;
  inFlight: number;
  oldestMs: number;
  redelivered: number;
  deadLettered: number;
  dropped: number;
  isPaused: boolean;
  deadTopic?: string;
  hasOptions: boolean;
  /** True with `ordered_by_key`. */
  isOrdered: boolean;
}

/** The place of a message. */
export interface Place {
  topic_id: string;
  partition_id: number;
  offset: number;
}

/** The messages of a partition are those from `earliest` to before `next`. */
export interface Range {
  earliest: number;
  next: number;
}

export interface Sample {
  seconds: number;
  appended: number;
  /** New messages per second since the previous sample. */
  rate: number | null;
  lags: Map<string, number>;
}

export interface Topic {
  id: string;
  /** The name for SQL. */
  sqlName: string;
  sources: Source[];
  partitions: Range[];
  groups: Group[];
  /** True if a group sends its dead letters here. */
  hasDeadLetters: boolean;
  history: Sample[];
}

interface TopicRow {
  topic_id: string;
  namespace_id: string;
  name: string;
  partitions: number;
  routes: string;
}

type Counter =
  "lag" | "in_flight" | "oldest_waiting_ms" | "redelivered" | "dead_lettered" | "dropped";
type GroupRow = Record<Counter, bigint> & {
  topic_id: string;
  group_id: string;
  paused: boolean;
  options: string | null;
};

type Partition = Omit<Place, "offset">;

const HISTORY_SECONDS = 600;
const PARTITIONS_PER_REQUEST = 1_000;
const histories = new WeakMap<Client, Map<string, Sample[]>>();

export function sum(values: number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/** Returns the ranges of these partitions, by topic. */
export async function ranges(
  db: Client,
  all: Partition[],
  signal: AbortSignal,
): Promise<Map<string, Range[]>> {
  type Offsets = Partition & { next_offset: number; earliest_offset?: number };
  const found = new Map<string, Range[]>();
  for (let at = 0; at < all.length; at += PARTITIONS_PER_REQUEST) {
    const body = { partitions: all.slice(at, at + PARTITIONS_PER_REQUEST) };
    const path = "/v1/api/topics/latest-offsets";
    for (const row of (await db.request<{ offsets: Offsets[] }>(path, { body, signal })).offsets) {
      const ofTopic = found.get(row.topic_id) ?? [];
      ofTopic[row.partition_id] = { earliest: row.earliest_offset ?? 0, next: row.next_offset };
      found.set(row.topic_id, ofTopic);
    }
  }
  return found;
}

function group([name, rows = []]: [string, GroupRow[] | undefined]): Group {
  const all = (counter: Counter): number[] => rows.map((row) => Number(row[counter]));
  type Options = { dead_letter?: string | null; ordered_by_key?: boolean };
  const options = JSON.parse(rows[0]?.options ?? "{}") as Options;
  return {
    name,
    lag: sum(all("lag")),
    inFlight: sum(all("in_flight")),
    oldestMs: Math.max(...all("oldest_waiting_ms")),
    redelivered: sum(all("redelivered")),
    deadLettered: sum(all("dead_lettered")),
    dropped: sum(all("dropped")),
    isPaused: rows.some((row) => row.paused),
    deadTopic: options.dead_letter ?? undefined,
    hasOptions: Boolean(rows[0]?.options),
    isOrdered: options.ordered_by_key ?? false,
  };
}

function extended(history: Sample[], partitions: Range[], groups: Group[]): Sample[] {
  const [seconds, last] = [Date.now() / 1000, history.at(-1)];
  // A rate over a shorter time would jump.
  if (last && seconds - last.seconds < 1) return history;
  const appended = sum(partitions.map((range) => range.next));
  const rate = last ? Math.max(appended - last.appended, 0) / (seconds - last.seconds) : null;
  const lags = new Map(groups.map(({ name, lag }) => [name, lag]));
  const recent = history.filter((sample) => sample.seconds > seconds - HISTORY_SECONDS);
  return [...recent, { seconds, appended, rate, lags }];
}

/** Returns the topics that the user may consume. It reads no messages. */
export async function loadTopics(db: Client, signal: AbortSignal): Promise<Topic[]> {
  const [{ rows }, groupRows] = await Promise.all([
    db.sql<TopicRow>("SELECT * FROM system.topics ORDER BY topic_id", [], { signal }),
    db.sql<GroupRow>("SELECT * FROM system.consumer_groups ORDER BY group_id", [], { signal }),
  ]);
  const all = rows.flatMap(({ topic_id, partitions: length }) =>
    Array.from({ length }, (_, partition_id) => ({ topic_id, partition_id })),
  );
  const rangesOf = await ranges(db, all, signal);
  const groupsOf = Map.groupBy(groupRows.rows, (row) => row.topic_id);
  const topics = rows.map(({ topic_id: id, namespace_id, name, routes }): Topic => {
    const groups = [...Map.groupBy(groupsOf.get(id) ?? [], (row) => row.group_id)].map(group);
    const partitions = rangesOf.get(id) ?? [];
    return {
      id,
      sqlName: quoted(namespace_id, name),
      sources: JSON.parse(routes) as Source[],
      partitions,
      groups,
      hasDeadLetters: false,
      history: extended(histories.get(db)?.get(id) ?? [], partitions, groups),
    };
  });
  histories.set(db, new Map(topics.map(({ id, history }) => [id, history])));
  const dead = new Set(topics.flatMap(({ groups }) => groups.map((each) => each.deadTopic)));
  return topics.map((topic) => ({ ...topic, hasDeadLetters: dead.has(topic.id) }));
}

export function link(topic: string): string {
  return address("topics", topic);
}

export function jobsLink(topic: string, group: string): string {
  return address("topics", topic, "groups", group);
}

export function messageLink({ topic_id, partition_id, offset }: Place): string {
  return address("topics", topic_id, partition_id, offset);
}

/** Returns the groups with options that get a message, or only the one with this name. */
export function queuesOf(topics: Topic[], { topic_id }: Place, name = ""): Group[] {
  const groups = topics.find((topic) => topic.id === topic_id)?.groups ?? [];
  return groups.filter((group) => group.hasOptions && (!name || group.name === name));
}

/** Returns the number of messages that retention has not removed. */
export function size(partitions: Range[]): number {
  return sum(partitions.map(({ earliest, next }) => next - earliest));
}
