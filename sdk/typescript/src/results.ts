// Turns the result of a step into JSON, with the values of its public getters.

import { tried } from "./failure.js";
import { typeName } from "./options.js";
import { strictJson } from "./values.js";

/** The server refuses a larger result. */
const RESULT_MAX_BYTES = 2 ** 20;
/** A getter can return a new object with getters, without end. Deeper ones are left out. */
const GETTER_DEPTH = 2;

/**
 * Throws a TypeError unless the result's own fields are JSON. Getters never make it fail: if their
 * values are too large, it leaves out the nested ones, then those that are objects, and then all.
 */
export function resultJson(value: unknown, subject: string): string {
  const plain = strictJson(value, subject);
  for (let depth = GETTER_DEPTH; depth >= 0; depth -= 1) {
    const text = tried(() => withGetters(value, depth));
    if (text === plain || (text && new Blob([text]).size <= RESULT_MAX_BYTES)) return text;
  }
  return plain;
}

/** Follows getters that return objects to this depth. Throws once their values are too large. */
function withGetters(value: unknown, depth: number): string {
  let added = 0;
  return strictJson(value, "a value", (object) => {
    const fields = getters(object).flatMap((name) => {
      const text = tried(() => getterJson(Reflect.get(object, name), depth));
      if ((added += text?.length ?? 0) > RESULT_MAX_BYTES) throw new RangeError("it is too large");
      return text === undefined ? [] : [[name, JSON.parse(text) as unknown] as const];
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
