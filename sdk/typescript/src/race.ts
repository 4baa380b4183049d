// The members of a race, and its result.

import { namesOf, type Child } from "./children.js";
import { RECORD, typeName } from "./options.js";
import type { Signal } from "./steps.js";

/** Describes one wait of a race: for a signal, for a time, or for children. */
export type RaceMember =
  | { signal: string; seconds?: never; children?: never }
  | { seconds: number; signal?: never; children?: never }
  | { children: readonly Child[]; signal?: never; seconds?: never };

type ValueOf<M> = M extends { signal: string }
  ? Signal
  : M extends { seconds: number }
    ? undefined
    : unknown[];

/** The member that has won, with what `waitForSignal`, `sleep` or `join` would return. */
export type Winner<M = Record<string, RaceMember>> = {
  [K in keyof M]-?: { name: `${K & (string | number)}`; value: ValueOf<NonNullable<M[K]>> };
}[keyof M];

/** A wait for a signal or for children, or without either a sleep. */
export interface Member {
  name: string;
  signal?: string;
  children?: string[];
  /** Default: no deadline. */
  seconds?: number;
}

/** Returns the members of a race in their order. Throws a TypeError if one describes no wait. */
export function membersOf(members: unknown): Member[] {
  const entries = RECORD.test(members) ? Object.entries(members as object) : [];
  if (entries.length > 0) return entries.map(([name, member]) => memberOf(name, member));
  throw new TypeError('a race needs an object with members, such as { ok: { signal: "ok" } }');
}

function memberOf(name: string, member: unknown): Member {
  const fields = RECORD.test(member) ? Object.entries(member as Record<string, unknown>) : [];
  const [kind, value] = (fields.length === 1 && fields[0]) || [];
  if (kind === "signal" && typeof value === "string") return { name, signal: value };
  if (kind === "seconds" && Number.isFinite(value)) return { name, seconds: value as number };
  if (kind === "children" && Array.isArray(value) && value.length > 0) {
    return { name, children: namesOf(value as Child[], `the member "${name}"`) };
  }
  const given = RECORD.test(member) ? "" : `, but its type is ${typeName(member)}`;
  throw new TypeError(
    `the member "${name}" must have exactly one of signal (a string), seconds (a finite number) ` +
      `and children (an array that is not empty)${given}`,
  );
}
