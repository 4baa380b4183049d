// Describes whatever a program has thrown.

import { typeName } from "./options.js";

/** The server keeps 4 KiB of an error. */
const TEXT_BYTES = 4096;
const CAUSES_MAX = 16;
const SEPARATOR = "; caused by: ";

/** Returns the result of `read`, or undefined if a getter, a proxy or `toString` throws. */
export function tried<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Tests the class of any thrown value, without throwing. */
export function isA<T>(value: unknown, Class: new (...values: never[]) => T): value is T {
  return tried(() => value instanceof Class) ?? false;
}

/** Returns a thrown value with its first causes. It never throws. */
export function chainOf(thrown: unknown): Set<unknown> {
  // A set also visits the values that are added during the loop, and each of a cycle once.
  const chain = new Set([thrown]);
  for (const value of chain) {
    const cause = tried(() => (value as Error).cause);
    const errors = (isA(value, AggregateError) && tried(() => [...(value.errors as [])])) || [];
    for (const next of cause == null ? errors : [...errors, cause]) {
      if (chain.size < CAUSES_MAX) chain.add(next);
    }
  }
  return chain;
}

/** Returns the text of a thrown value and of its causes. It never throws. */
export function describe(thrown: unknown): string {
  const chain = chainOf(thrown);
  const texts = Array.from(chain, text);
  const whole = texts.join(SEPARATOR);
  if (chain.size === 1 || new Blob([whole]).size <= TEXT_BYTES) return cut(whole, TEXT_BYTES);
  // A long text must not displace its causes.
  const share = Math.floor(TEXT_BYTES / chain.size) - SEPARATOR.length;
  return texts.map((each) => cut(each, share)).join(SEPARATOR);
}

/** Returns the start of a text, without halves of characters and without NUL. */
export function cut(whole: string, bytes: number): string {
  const clean = whole.slice(0, bytes).toWellFormed().replaceAll("\0", "\ufffd");
  return clean.slice(0, new TextEncoder().encodeInto(clean, new Uint8Array(bytes)).read);
}

function text(value: unknown): string {
  const own = tried(() => String(value));
  if (isA(value, Error)) {
    return own ?? tried(() => Error.prototype.toString.call(value)) ?? "an Error without a text";
  }
  if (typeof value !== "object" || (own && !own.includes("[object "))) return own ?? "a function";
  const type = tried(() => typeName(value)) ?? "Object";
  const shown = tried(() => fields(value)) ?? "with unreadable fields";
  return type === "Object" && shown.startsWith("{") ? shown : `${type} ${shown}`;
}

/** Returns an object as JSON, also if it has cycles or values that JSON lacks. */
function fields(object: unknown): string {
  const seen = new Set();
  return JSON.stringify(object, (_, value: unknown) => {
    if (typeof value === "bigint" || value instanceof Error) return String(value);
    if (typeof value !== "object" || value === null) return value;
    if (seen.has(value)) return "(repeated)";
    seen.add(value);
    return value instanceof Map || value instanceof Set ? [...value] : value;
  });
}
