// Gives each integer in a collection one form, because for TanStack DB, 7 does not equal 7n.

import type { Row } from "../values.js";

/** An integer in a collection: a number, or a `bigint` if a number cannot hold it exactly. */
export type Integer = number | (bigint & { readonly isBeyondNumbers: true });

type Cell<T> = T extends bigint ? Integer : T extends (infer E)[] ? Cell<E>[] : T;

/** A row type with `Integer` in the place of `bigint`. */
export type CollectionRow<R> = { [Name in keyof R]: Cell<R[Name]> };

/** Returns an integer in the form that it has in collections. It accepts what `BigInt` does. */
export function integer(value: bigint | number | string): Integer {
  const exact = BigInt(value);
  return Number.isSafeInteger(Number(exact)) ? Number(exact) : (exact as Integer);
}

/** Converts a `bigint`, also in an array, and returns any other value as it is. */
export function withIntegers(cell: unknown): unknown {
  if (typeof cell === "bigint") return integer(cell);
  return Array.isArray(cell) ? cell.map(withIntegers) : cell;
}

export function rowWithIntegers(row: Row): Row {
  return Object.fromEntries(Object.entries(row).map(([name, cell]) => [name, withIntegers(cell)]));
}
