// Follows the rows of a table, and resumes on any node.

import { noteOrigin } from "./answers.js";
import type { Api } from "./api.js";
import { parameters } from "./connection.js";
import { COUNT, either, RECORD, TEXT, TEXTS } from "./options.js";
import { LASTING } from "./request.js";
import { equalities, withLogIndex } from "./sql.js";
import { Streams } from "./streams.js";
import { Subscription, type Selection } from "./subscription.js";
import type { User } from "./user.js";
import { decodeRow, wellFormed, type Decoders, type Row } from "./values.js";
import { onAbort } from "./waiting.js";

/** Selects the rows that a client follows. */
export interface Query {
  /** The values that columns must have, or a condition in SQL. */
  where?: Row | string;
  columns?: string[];
  /** Begin with only the last rows in the order of the primary key. */
  last?: number;
}

/** The kinds of the options of a query. */
export const QUERY = { where: either(TEXT, RECORD), columns: TEXTS, last: COUNT };

export interface FollowOptions extends Query {
  /** The `position` of an earlier event of the same query, behind which the events continue. */
  after?: string;
  signal?: AbortSignal;
}

/**
 * An event of a table. docs/live.md describes the kinds. A `position` is opaque. `more` is true if
 * further events of the same commit follow. `durable` is false for a table in memory. In other
 * tables, an event with a position also has its `logIndex`.
 */
export type Change<R = Row> = { logIndex?: number } & (
  | { kind: "row"; row: R; key: string; position?: undefined }
  | { kind: "insert" | "update" | "delete"; row: R; key: string; position: string; more?: boolean }
  | { kind: "ready"; position: string; durable?: false }
  | { kind: "reset"; position?: undefined }
);

/** Returns the log index with which the id of an event begins. */
export function logIndexOf(id: string): number {
  return parseInt(id, 16);
}

/** Returns a query as the server takes it. */
export function selection({ where, columns, last }: Query): Selection {
  const condition = typeof where === "string" ? where : where && equalities(where);
  return {
    where: condition ? wellFormed(condition, "the condition") : undefined,
    columns: columns?.join(","),
    last,
  };
}

/** Returns a query as the parameters of a URL. */
export function search(query: Query): string {
  return parameters(selection(query));
}

/** Returns the user of a new subscription, however long an outage lasts. */
export function subscriber(api: Api, signal?: AbortSignal): Promise<User> {
  return api.transport.userOfCall({ ...LASTING, repeat: "evenIfLate", signal });
}

/** Yields the events of a table one by one. */
export async function* follow<R>(
  api: Api,
  table: string,
  options: FollowOptions,
): AsyncGenerator<Change<R>> {
  const user = await subscriber(api, options.signal);
  for await (const changes of batches<R>(api, user, table, options)) {
    for (const change of changes) {
      user.signal.throwIfAborted();
      yield change;
    }
  }
}

/**
 * Yields the events of a table as they arrive together, and an empty list for a broken connection.
 * Throws an error that no retry can cure.
 */
export async function* batches<R>(
  api: Api,
  user: User,
  table: string,
  options: FollowOptions,
): AsyncGenerator<Change<R>[]> {
  const name = api.name(table);
  const subscription = new Subscription(name, selection(options), options.after || undefined);
  const close = (reason: unknown): void => subscription.close(reason);
  const ends = [onAbort(options.signal, close), onAbort(user.signal, close)];
  const lasting = api.with({ ...LASTING, isPoll: true, user, signal: subscription.signal });
  const origin = { isInMemory: false };
  try {
    Streams.of(api.transport, user).add(subscription);
    for (let columns: Decoders | undefined; ;) {
      const changes: Change<R>[] = [];
      for (const { kind, id: position = "", data } of await subscription.take()) {
        if (kind === "reset") {
          columns = undefined;
          changes.push({ kind });
        } else if (kind === "ready") {
          origin.isInMemory = data?.durable === false;
          changes.push(origin.isInMemory ? { kind, position, durable: false } : { kind, position });
        } else if (data) {
          columns ??= await lasting.columns(name);
          const { key, more = false } = data;
          const row = decodeRow(data.row, columns) as R & Row;
          noteOrigin(row, origin);
          const changed = {
            kind: kind as "insert" | "update" | "delete",
            row,
            key,
            position,
            more,
          };
          changes.push(kind === "row" ? { kind, row, key } : changed);
        }
      }
      for (const each of origin.isInMemory ? [] : changes) {
        if (each.position) withLogIndex(each, logIndexOf(each.position));
      }
      subscription.signal.throwIfAborted();
      yield changes;
    }
  } finally {
    for (const stop of ends) stop();
    subscription.close();
  }
}
