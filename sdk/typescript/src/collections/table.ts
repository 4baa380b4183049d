// The keys of a table's rows in a collection, and the statements that write them.

import type { PendingMutation } from "@tanstack/db";

import { identifier, qualified, statement, type Statement } from "../sql.js";
import { decodeRow, encode, json, type Column, type Decoders, type Row } from "../values.js";
import { rowWithIntegers, withIntegers } from "./integers.js";

/** The key of a row in a collection. */
export type Key = string | number;

/** PostgreSQL's object ids of `JSON[]` and `JSONB[]`. */
const JSON_ARRAYS = [199, 3807];
const PROVISIONAL = "\0new ";
let provisionalKeys = 0;

/** Returns the same JSON for the same value, such as 1 and 1n. */
function keyPart(value: unknown): unknown {
  return encode(withIntegers(value))[0];
}

/** Returns the key that these columns give a row, or undefined if it lacks one of them. */
function keyFrom(row: Row, names: string[]): Key | undefined {
  const values = names.map((name) => row[name]);
  if (values.length === 0 || values.some((it) => it === undefined || it === null)) return;
  const parts = values.map(keyPart);
  const key = parts.length === 1 ? parts[0] : parts;
  return typeof key === "string" || typeof key === "number" ? key : JSON.stringify(key);
}

/**
 * Returns the key of a row that the program writes. It is provisional if the database has yet to
 * generate it. Until the table is known, the primary key is taken to be `id`.
 */
export function keyOf(row: Row, table: Table | undefined): Key {
  return keyFrom(row, table?.primaryKey ?? ["id"]) ?? PROVISIONAL + (provisionalKeys += 1);
}

export function isProvisional(key: Key): boolean {
  return typeof key === "string" && key.startsWith(PROVISIONAL);
}

/** The definition of a table. */
export class Table {
  readonly primaryKey: string[];

  constructor(
    private readonly name: string,
    private readonly columns: readonly Column[],
    private readonly decoders: Decoders,
  ) {
    this.primaryKey = columns.filter((it) => it.flags?.includes("pk")).map((it) => it.name);
  }

  /** Returns the row of an event with its key. Without a primary key, that is the event's. */
  read(event: { row: Row; key: string }): [Key, Row] {
    const row = rowWithIntegers(decodeRow(event.row, this.decoders));
    return [keyFrom(row, this.primaryKey) ?? event.key, row];
  }

  /** Returns the statement of a mutation, or none if it changes no column. */
  statements({ type, original, modified, changes }: PendingMutation<Row>): Statement[] {
    const params: unknown[] = [];
    const bind = (name: string, row: Row): string => `$${params.push(this.#param(name, row))}`;
    const equals = (row: Row) => (name: string) => `${identifier(name)} = ${bind(name, row)}`;
    const table = qualified(this.name);
    if (type === "insert") {
      const names = this.#names(modified).filter((name) => modified[name] !== undefined);
      const [list, values] = [names.map(identifier), names.map((name) => bind(name, modified))];
      const rest = `(${list.join(", ")}) VALUES (${values.join(", ")})`;
      return [statement(`INSERT INTO ${table} ${list[0] ? rest : "DEFAULT VALUES"}`, params)];
    }
    if (keyFrom(original, this.primaryKey) === undefined) {
      throw new TypeError(`cannot ${type} a row of ${this.name} that has no primary key`);
    }
    const set = type === "update" ? this.#names(changes).map(equals(modified)) : [];
    if (type === "update" && set.length === 0) return [];
    const verb = set[0] ? `UPDATE ${table} SET ${set.join(", ")}` : `DELETE FROM ${table}`;
    const where = this.primaryKey.map(equals(original)).join(" AND ");
    return [statement(`${verb} WHERE ${where}`, params)];
  }

  /**
   * Returns the names in a row in the order of the table, so that an allow list needs one entry for
   * them. Unknown ones follow, except for TanStack DB's own, such as `$key`.
   */
  #names(row: Row): string[] {
    const known = this.columns.map(({ name }) => name).filter((name) => Object.hasOwn(row, name));
    const isUnknown = (name: string): boolean => !this.decoders.has(name) && !name.startsWith("$");
    return [...known, ...Object.keys(row).filter(isUnknown)];
  }

  /** Returns a value as a parameter. A string in a JSON column would be read as JSON text. */
  #param(name: string, row: Row): unknown {
    const [column, value] = [this.columns.find((it) => it.name === name), row[name] ?? null];
    const asJson = (part: unknown): unknown => (part === null ? null : json(part));
    if (column?.data_type === "Json") return asJson(value);
    const hasJson = Array.isArray(value) && JSON_ARRAYS.includes(column?.pg_type ?? 0);
    return hasJson ? value.map(asJson) : value;
  }
}
