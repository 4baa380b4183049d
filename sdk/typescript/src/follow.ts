// Follows the rows of a table, and resumes on any node.

import { createParser, type EventSourceMessage } from "eventsource-parser";

import type { Api } from "./api.js";
import { DuetError, fromBody } from "./errors.js";
import { equalities } from "./sql.js";
import { decodeRow, type Row } from "./values.js";
import { backoff, chunks, pause } from "./waiting.js";

/** Selects the rows that a client follows. */
export interface Query {
  /** The values that columns must have, or a condition in SQL. */
  where?: Row | string;
  columns?: string[];
  /** Begin with only the last rows in the order of the primary key. */
  last?: number;
}

export interface FollowOptions extends Query {
  /** The `position` of an earlier event of the same query, behind which the events continue. */
  after?: string;
  signal?: AbortSignal;
}

/** An event of a table. docs/live.md describes the kinds. A `position` is opaque. */
export type Change<R = Row> =
  | { kind: "row"; row: R; key: string; position?: undefined }
  | { kind: "insert" | "update" | "delete"; row: R; key: string; position: string }
  | { kind: "ready"; position: string }
  | { kind: "reset"; position?: undefined };

/** A node sends a comment every 10 s. */
const SILENCE_SECONDS = 25;

/** Returns a query as the parameters of a URL. */
export function search({ where, columns, last }: Query): string {
  const parameters = new URLSearchParams();
  if (where) parameters.set("where", typeof where === "string" ? where : equalities(where));
  if (columns) parameters.set("columns", columns.join(","));
  if (last !== undefined) parameters.set("last", String(last));
  return parameters.toString();
}

/**
 * Yields the events of a table as they arrive together, and an empty list for each broken
 * connection. Throws an error that no retry can cure.
 */
export async function* batches<R>(
  api: Api,
  table: string,
  options: FollowOptions,
): AsyncGenerator<Change<R>[]> {
  let { after } = options;
  let [failures, hasBegun, hasFirstRows] = [0, false, false];
  for (;;) {
    try {
      for await (const changes of connection<R>(api, api.name(table), { ...options, after })) {
        // If the earlier connection broke before `ready`, its rows come again.
        if (hasFirstRows) changes.unshift({ kind: "reset" });
        [failures, hasBegun, hasFirstRows, after] = [0, true, false, changes.at(-1)?.position];
        yield changes;
      }
    } catch (error) {
      const mayPass = error instanceof DuetError && error.retryable;
      if (!mayPass || (error.code === "NO_RESPONSE" && !api.transport.hasConnected)) throw error;
    }
    hasFirstRows = hasBegun && after === undefined;
    yield [];
    await pause(backoff(failures++), options.signal);
  }
}

/** Yields the events of one connection. */
async function* connection<R>(
  api: Api,
  table: string,
  options: FollowOptions,
): AsyncGenerator<Change<R>[]> {
  const { after, signal } = options;
  const path = `/v1/api/tables/${encodeURIComponent(table)}/stream?${search(options)}`;
  const headers: Record<string, string> = after ? { "Last-Event-ID": after } : {};
  const request = { path, headers, signal, timeoutSeconds: 10 };
  const response = await api.transport.send(request, (opened) => Promise.resolve(opened));
  let columns;
  for await (const received of events(response, signal)) {
    const changes: Change<R>[] = [];
    let error;
    for (const { event: kind, id: position = "", data } of received) {
      if (kind === "error") {
        error = fromBody(data);
      } else if (kind === "reset") {
        columns = undefined;
        changes.push({ kind });
      } else if (kind === "ready") {
        changes.push({ kind, position });
      } else if (kind === "row" || kind === "insert" || kind === "update" || kind === "delete") {
        columns ??= await api.columns(table, false, signal);
        const { key, row: cells } = JSON.parse(data) as { key: string; row: Row };
        const row = decodeRow(cells, columns) as R;
        changes.push(kind === "row" ? { kind, row, key } : { kind, row, key, position });
      }
    }
    if (changes.length > 0) yield changes;
    if (error && error.code !== "TOKEN_EXPIRED") throw error;
  }
}

/** Yields the server-sent events of each chunk. Ends when the connection ends or breaks. */
async function* events(
  response: Response,
  signal?: AbortSignal,
): AsyncGenerator<EventSourceMessage[]> {
  const parsed: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (event) => parsed.push(event) });
  const text = new TextDecoder();
  try {
    for await (const chunk of chunks(response, SILENCE_SECONDS, signal)) {
      parser.feed(text.decode(chunk, { stream: true }));
      yield parsed.splice(0);
    }
  } catch {
    signal?.throwIfAborted();
  }
}
