// The link from a message to the row whose change has created it.

import { DuetError } from "duetdb";
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";

import { isService } from "../session";
import { hasOwners, loadShape, type Listed, type Shape } from "../tables/definition";
import { fieldsOf, type Filter } from "../tables/view";
import { address } from "../text";
import { usePoll } from "../ui/poll";
import { withQuery } from "../ui/query";
import type { ListProps } from "./list";
import { author, decoded, type Message } from "./read";

type Cells = Record<string, unknown>;

interface Props extends ListProps {
  message: Message;
}

/** Returns the table that a payload names, and the cells that it has. */
function parsed({ payload = "" }: Message): { table?: unknown; cells: Cells } {
  try {
    const { _table: table, ...cells } = JSON.parse(decoded(payload)) as Cells;
    const isDiff = Object.keys(cells).sort().join() === "after,before";
    const side = isDiff && (cells.after ?? cells.before);
    return { table, cells: side && typeof side === "object" ? (side as Cells) : cells };
  } catch {
    return { cells: {} };
  }
}

/** Returns the names in a list such as `a, "B"`, or none if it has other expressions. */
function namesIn(list: string): string[] {
  const name = /"((?:[^"]|"")*)"|[\p{L}\p{N}_$]+/gu;
  const matches = [...list.matchAll(name)];
  if (list.replace(name, "").replaceAll(" ", "") !== ",".repeat(Math.max(matches.length - 1, 0)))
    return [];
  return matches.map(([plain, inner]) => inner?.replaceAll('""', '"') ?? plain.toLowerCase());
}

/** Returns the cells of a message key that consists of these columns. */
function cellsOfKey(key: string | null | undefined, names: string[]): Cells {
  if (typeof key !== "string") return {};
  const parts = [...`${key},`.matchAll(/((?:\\.|[^\\,])*),/gs)];
  const values = names.length === 1 ? [key] : parts.map(([, is]) => is?.replace(/\\(.)/gs, "$1"));
  if (values.length !== names.length) return {};
  return Object.fromEntries(names.map((name, at) => [name, values[at]]));
}

/** Returns a filter for each of these columns, or undefined if the cells lack one. */
function filtersFor({ columns }: Shape, names: string[], cells: Cells): Filter[] | undefined {
  if (names.length === 0 || !names.every((name) => Object.hasOwn(cells, name))) return undefined;
  return names.map((column) => {
    const [cell, type] = [
      cells[column],
      columns.find((of) => of.column_name === column)?.data_type,
    ];
    const text = typeof cell === "string" ? cell : JSON.stringify(cell);
    if (type !== "BYTES") return { column, operator: "=", value: text };
    const hex = (byte: number): string => byte.toString(16).padStart(2, "0");
    return {
      column,
      operator: "=",
      value: `\\x${Array.isArray(cell) ? cell.map(hex).join("") : text}`,
    };
  });
}

/** Returns the primary key of an unfinished or failed job's row, unless another user owns that. */
async function keyOfJob({ session, topics, message }: Props, signal: AbortSignal): Promise<Cells> {
  const { topic_id, partition_id, offset } = message.dead_letter ?? message;
  const [topic, user] = [topics.find((each) => each.id === topic_id), author(message)];
  if (!topic || !message.key) return {};
  const sql = `SHOW JOBS ${topic.sqlName} KEY $1 FOR USER $2`;
  type Job = { partition_id: number; offset: bigint; row_key: Cells | null };
  try {
    const { rows } = await session.db.sql<Job>(sql, [message.key, user || null], { signal });
    const job = rows.find((of) => of.partition_id === partition_id && Number(of.offset) === offset);
    return job?.row_key ?? {};
  } catch (error) {
    // The topic may have no group with `ordered_by_key`, and the user may lack the right.
    if (error instanceof DuetError && !error.retryable) return {};
    throw error;
  }
}

async function linkOf(props: Props, signal: AbortSignal): Promise<VNode | null> {
  const { session, topics, message } = props;
  const { table: id, cells } = parsed(message);
  if (typeof id !== "string") return null;
  const sql = "SELECT * FROM system.tables WHERE table_id = $1";
  const [table] = (await session.db.sql<Listed>(sql, [id], { signal })).rows;
  const owner = table && hasOwners(table) ? [message.user ?? ""] : [];
  if (!table || (!isService(session) && owner.some((name) => name !== session.user))) return null;
  const shape = await loadShape(session.db, table, signal);
  const { sources = [] } =
    topics.find((of) => of.id === (message.dead_letter ?? message).topic_id) ?? {};
  const source = sources.find((of) => of.table_id === id && of.op === message.op?.toLowerCase());
  const named = source?.key_expr ? namesIn(source.key_expr) : source ? shape.key : [];
  const keyed = named.every((name) => shape.columns.some((of) => of.column_name === name))
    ? named
    : [];
  const ofKey = cellsOfKey(message.key, keyed);
  // The payload 'diff' of an UPDATE has only the columns that have changed.
  const known = { ...ofKey, ...cells };
  const exact =
    filtersFor(shape, shape.key, known) ??
    filtersFor(shape, shape.key, await keyOfJob(props, signal));
  const filters = exact ?? filtersFor(shape, keyed, ofKey);
  const href = withQuery(address("tables", id, ...owner), fieldsOf(filters ?? []));
  return (
    <a class="text" href={href}>
      {exact ? "Row in" : filters ? "Rows with this key in" : "Rows of"} {id}
    </a>
  );
}

export function RowLink(props: Props): VNode {
  // The numbers of the topics change all the time, which must not repeat the queries.
  const [initial] = useState(props);
  const load = useCallback((signal: AbortSignal) => linkOf(initial, signal), [initial]);
  const { data, error } = usePoll(load);
  return data ?? <span class="quiet">{data === null ? "none" : error ? "unknown" : "…"}</span>;
}
