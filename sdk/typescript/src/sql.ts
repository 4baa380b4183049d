// Builds statements and reads their results.

import { DuetError } from "./errors.js";
import {
  decoder,
  encode,
  jsonForm,
  wellFormed,
  type Column,
  type Row,
  type Vectors,
} from "./values.js";

/** The values of `$1`, `$2` and so on. */
export type Params = readonly unknown[];

export interface Result<R = Row> {
  rows: R[];
  /** The names of the columns. */
  columns: string[];
  /** The number of returned or affected rows. */
  rowCount: number;
  /** The log index of the commit, if the statement has committed a write. */
  logIndex?: number;
  /** What the statement has skipped or ignored, and the texts of `RAISE NOTICE`, if there are any. */
  notices?: string[];
}

/** A statement as the server takes it. */
export interface Statement {
  sql: string;
  params?: unknown[];
  param_types?: (string | null)[];
  json_params?: (string | null)[];
}

export interface ResultBody {
  schema?: Column[];
  rows?: unknown[][];
  row_count: number;
  receipt?: { index: number };
  notices?: string[];
  rolled_back?: boolean;
  result_lost?: boolean;
}

/** Decodes the result of one statement. */
export function result<R>(body: ResultBody | undefined, vectors: Vectors): Result<R> {
  if (body?.result_lost) {
    const message = "the write was committed, but its result was lost; do not repeat it";
    throw new DuetError(message, "RESULT_LOST", { maybeApplied: true });
  }
  const columns = (body?.schema ?? []).map(
    (column) => [column.name, decoder(column, vectors)] as const,
  );
  const rows = (body?.rows ?? []).map((cells) =>
    Object.fromEntries(columns.map(([name, decode], at) => [name, decode(cells[at])])),
  );
  const rowCount = body?.row_count ?? 0;
  const decoded = { rows: rows as R[], columns: columns.map(([name]) => name), rowCount };
  // Like `logIndex`, it is not enumerable.
  Object.defineProperty(decoded, "notices", { value: body?.notices, writable: true });
  return withLogIndex(decoded, body?.receipt?.index);
}

/** Adds a `logIndex` that is not enumerable, so that programs can still compare and print objects. */
export function withLogIndex<T extends object>(object: T, logIndex: number | undefined): T {
  return Object.defineProperty(object, "logIndex", { value: logIndex, writable: true });
}

/** Returns a statement with its parameters, which runs on the rows of `asUser` if given. */
export function statement(sql: string, params: Params = [], asUser?: string): Statement {
  if (!Array.isArray(params)) {
    throw new TypeError("params must be an array with the values of $1, $2 and so on");
  }
  if (typeof sql !== "string") throw new TypeError("the statement must be a string");
  wellFormed(sql, "the statement");
  const values = Array.from(params, encode);
  if (asUser !== undefined) {
    const number = values.length + 1;
    // If the statement lacks this parameter, it must not get the user's name for it.
    const isTaken = new RegExp(`\\$${number}\\b`).test(sql);
    if (!isTaken) values.push(encode(asUser));
    // The line break ends a comment.
    const inner = `${sql.trimEnd().replace(/;$/, "")}\n`;
    sql = `EXECUTE AS USER ${isTaken ? literal(asUser) : `$${number}`} (${inner})`;
  }
  if (values.length === 0) return { sql };
  const cells = values.map(([cell]) => cell);
  const body = { sql, params: cells, param_types: values.map(([, type]) => type) };
  const forms = cells.map((cell, at) => jsonForm(params[at], cell));
  return forms.some(Boolean) ? { ...body, json_params: forms } : body;
}

/** Returns a text as an SQL string. */
export function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}

/** Returns a name in quotes. */
export function identifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

/** Splits `namespace.name`. */
export function parts(name: string): string[] {
  const dot = name.indexOf(".");
  return dot < 0 ? [name] : [name.slice(0, dot), name.slice(dot + 1)];
}

/** Returns `namespace.name` with both parts in quotes. */
export function qualified(name: string): string {
  return parts(name).map(identifier).join(".");
}

/** Returns the condition that each of these columns has its value. */
export function equalities(values: Row): string {
  const tests = Object.entries(values).map(([name, value]) => {
    const [cell] = encode(value);
    if (Array.isArray(cell)) throw new TypeError("a condition cannot compare with an array");
    const text = typeof cell === "string" ? cell : JSON.stringify(cell);
    return `${identifier(name)} ${cell === null ? "IS NULL" : `= ${literal(text)}`}`;
  });
  return tests.join(" AND ") || "true";
}
