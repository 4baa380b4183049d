// Reads what the groups with options have done with messages.

import type { Client } from "duetdb";

import { literal } from "../text";
import type { Place } from "./load";
import { MAY_HAVE_ERROR } from "./notes";
import type { Message } from "./read";

interface Row {
  topic_id: string;
  group_id: string;
  partition_id: number;
  offset: bigint;
  user_id: string | null;
  key: string | null;
}

export interface Step {
  name: string;
  state: string;
  at: string;
  note?: string | null;
  /** The job that this step has spawned. */
  child?: { topic: string; group: string; partition_id: number; offset: number } | null;
}

export interface Delivery extends Row {
  attempt: number | bigint | null;
  worker: string | null;
  queued_at: Date;
  leased_at: Date | null;
  ended_at: Date | null;
  outcome: string | null;
  error: string | null;
  steps: Step[] | null;
  steps_omitted: number | bigint;
  traceparent: string | null;
  dead_letter_topic: string | null;
  dead_letter_partition: number | null;
  dead_letter_offset: bigint | null;
  redriven_at: Date | null;
}

interface Parent extends Row {
  parent_topic: string;
  parent_group: string;
  parent_partition: number;
  parent_offset: bigint;
}

export interface Pending extends Row {
  state: string;
  attempts: number | bigint;
  error: string | null;
  available_at: Date | null;
}

type Position = Omit<Row, "offset" | "user_id" | "key"> & { last_acked_offset: bigint | null };

/** The records of some messages, in all groups. */
export interface Records {
  /** The places that were asked for, as `idOf` names them. */
  ids: Set<string>;
  /** Oldest first. */
  deliveries: Delivery[];
  pending: Pending[];
  parents: Parent[];
  positions: Position[];
  loadedAt: number;
}

/** The records of one message in one group. */
export interface History {
  deliveries: Delivery[];
  pending?: Pending;
  parent?: Parent;
  /** True if the group is done with all messages up to this one. */
  isPassed: boolean;
}

export function idOf(place: Place | Row): string {
  return `${place.partition_id}:${place.offset} ${place.topic_id}`;
}

/** Returns a query with a part for each partition, because only such a part needs no scan. */
function rowsAt(table: string, places: Place[]): string {
  const partitions = Map.groupBy(places, (place) => {
    return `topic_id = ${literal(place.topic_id)} AND partition_id = ${place.partition_id}`;
  });
  const parts = [...partitions].map(([partition, inside]) => {
    const offsets = inside.map((place) => place.offset).join();
    return `SELECT * FROM system.${table} WHERE ${partition} AND "offset" IN (${offsets})`;
  });
  return parts.join(" UNION ALL ");
}

/**
 * Reads the last `depth` deliveries of each message and group, and those that were redriven or may
 * have a failed tool.
 */
export async function loadRecords(
  db: Client,
  places: Place[],
  depth: number,
  signal: AbortSignal,
): Promise<Records> {
  const read = async <R>(sql: string): Promise<R[]> =>
    places.length === 0 ? [] : (await db.sql<R>(sql, [], { signal })).rows;
  const topics = [...new Set(places.map((place) => literal(place.topic_id)))].join();
  const [pending, parents, positions] = await Promise.all([
    read<Pending>(rowsAt("pending_messages", places)),
    read<Parent>(rowsAt("parents", places)),
    read<Position>(`SELECT * FROM system.topic_offsets WHERE topic_id IN (${topics})`),
  ]);
  // This query comes last, so that a message which is no longer pending has its outcome.
  const deliveries = await read<Delivery>(`SELECT * FROM (
      SELECT *, row_number() OVER (
        PARTITION BY topic_id, group_id, partition_id, "offset" ORDER BY delivery_id DESC) AS depth
      FROM (${rowsAt("deliveries", places)}) AS found) AS numbered
    WHERE depth <= ${depth} OR redriven_at IS NOT NULL OR steps_omitted > 0 OR ${MAY_HAVE_ERROR}
    ORDER BY delivery_id`);
  return {
    ids: new Set(places.map(idOf)),
    deliveries,
    pending,
    parents,
    positions,
    loadedAt: Date.now(),
  };
}

export function historyOf(records: Records, place: Place, group: string): History {
  const id = idOf(place);
  const isOwn = (row: Row): boolean => row.group_id === group && idOf(row) === id;
  const isPassed = records.positions.some(
    (row) =>
      row.topic_id === place.topic_id &&
      row.group_id === group &&
      row.partition_id === place.partition_id &&
      (row.last_acked_offset ?? -1) >= place.offset,
  );
  const deliveries = records.deliveries.filter(isOwn);
  return {
    deliveries,
    pending: records.pending.find(isOwn),
    parent: records.parents.find(isOwn),
    isPassed,
  };
}

/** Returns the place of the dead letter that an attempt has left, unless its topic is dropped. */
export function letterOf(delivery: Delivery): Place | undefined {
  const { dead_letter_topic: topic_id, dead_letter_partition, dead_letter_offset } = delivery;
  if (topic_id === null) return undefined;
  const [partition_id, offset] = [Number(dead_letter_partition), Number(dead_letter_offset)];
  return { topic_id, partition_id, offset };
}

/** Returns the job that has spawned a message, if the history has an attempt at that message. */
export function parentOf({ parent: row }: History): (Place & { group: string }) | undefined {
  if (!row) return undefined;
  const [partition_id, offset] = [Number(row.parent_partition), Number(row.parent_offset)];
  return { topic_id: row.parent_topic, group: row.parent_group, partition_id, offset };
}

/** Returns what a record knows about its message, for one that is no longer in its topic. */
export function remains(row: Omit<Row, "group_id"> & { queued_at?: Date }): Message {
  const { topic_id, partition_id, user_id: user, key } = row;
  const timestamp_ms = row.queued_at?.getTime() ?? Date.now();
  return { topic_id, partition_id, offset: Number(row.offset), user, key, timestamp_ms };
}
