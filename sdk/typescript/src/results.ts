// Turns the result of a step into JSON, with the values of its public getters.

import { tried } from "./failure.js";
import { typeName } from "./options.js";
import { strictJson } from "./values.js";

/** The server refuses a larger result. */
export const RESULT_MAX_BYTES = 2 ** 20;
/** The server refuses a step with which all results of its job would be larger. */
const JOB_MAX_BYTES = 8 * 2 ** 20;
/** Beyond this size of a job's results, a step stores only the small values of getters. */
const ALL_GETTERS_MAX_BYTES = 2 ** 20;
/** Those can take this share of the job's remaining room, and each object has a limit. */
const SMALL_GETTERS_SHARE = 1 / 256;
const SMALL_OBJECT_MAX_CHARACTERS = 1024;
/** A getter can return a new object with getters, without end. Deeper ones are left out. */
const GETTER_DEPTH = 2;

export function byteLength(text: string): number {
  return new TextEncoder().encode(text).length;
}

/**
 * Adds getters to `plain`, the JSON of a value, in a job that has `storedBytes` of results. If they
 * are too large, it leaves out the nested ones, then large values, all objects, and all getters.
 */
export function resultJson(value: unknown, plain: string, storedBytes: number): string {
  const plainBytes = byteLength(plain);
  const ample = ALL_GETTERS_MAX_BYTES - storedBytes;
  const share = (JOB_MAX_BYTES - storedBytes) * SMALL_GETTERS_SHARE;
  const scarce = Math.min(Math.max(ample, plainBytes + share), RESULT_MAX_BYTES);
  const fits = (text: string): boolean =>
    text.length <= (text.startsWith('"') ? scarce - plainBytes : SMALL_OBJECT_MAX_CHARACTERS);
  const choices = [
    { depth: GETTER_DEPTH, bytes: ample },
    { depth: 1, bytes: ample },
    { depth: 1, bytes: scarce, fits },
    { depth: 0, bytes: scarce, fits },
  ];
  for (const { depth, bytes, fits } of choices.filter((it) => it.bytes > plainBytes)) {
    const text = tried(() => withGetters(value, depth, fits));
    if (text === plain || (text && byteLength(text) <= bytes)) return text;
  }
  return plain;
}

/** Follows getters that return objects to this depth. Throws once their values are too large. */
function withGetters(value: unknown, depth: number, fits?: (text: string) => boolean): string {
  let added = 0;
  return strictJson(value, "a value", (object) => {
    const fields = getters(object).flatMap((name) => {
      const text = tried(() => getterJson(Reflect.get(object, name), depth));
      if (text === undefined || fits?.(text) === false) return [];
      if ((added += text.length) > RESULT_MAX_BYTES) throw new RangeError("it is too large");
      return [[name, JSON.parse(text) as unknown] as const];
    });
    return fields.length > 0 ? { ...object, ...Object.fromEntries(fields) } : object;
  });
}

function getterJson(value: unknown, depth: number): string | undefined {
  // Nobody else has this promise, so its rejection would end the process.
  if (typeName(value) === "Promise") (value as Promise<unknown>).catch(() => undefined);
  const isObject = typeof value === "object" && value !== null;
  if (value === undefined || (isObject && depth === 0)) return undefined;
  // This also finds cycles, which the copies with getters would hide.
  const plain = strictJson(value, "a value");
  return isObject ? withGetters(value, depth - 1) : plain;
}

/** Returns the names of the getters of an object's classes, except those that begin with `_`. */
function getters(object: object): string[] {
  const parent = Reflect.getPrototypeOf(object);
  if (parent === null || parent === Object.prototype) return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(parent))
    .filter(([name, field]) => "get" in field && !name.startsWith("_"))
    .map(([name]) => name);
  return [...own, ...getters(parent)];
}
