// Checks the names and types of options.

/** The values that an option can have. */
export interface Kind {
  description: string;
  test: (value: unknown) => boolean;
  /** True if `null` is an error. Otherwise it selects the default. */
  refusesNull?: boolean;
  /** True if `undefined` is an error when the key is present. Otherwise it selects the default. */
  refusesUndefined?: boolean;
}

/** Returns the built-in type of a value, such as `Object`, `Map` or `Generator`. */
export function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

function kind(description: string, test: Kind["test"]): Kind {
  return { description, test };
}

/** Returns the kind that has the values of both. */
export function either(first: Kind, second: Kind): Kind {
  const description = `${first.description}, or ${second.description}`;
  return { ...first, ...second, description, test: (one) => first.test(one) || second.test(one) };
}

export const TEXT = kind("a string", (value) => typeof value === "string");
export const FLAG = kind("true or false", (value) => typeof value === "boolean");
export const NUMBER = kind("a number", (n) => typeof n === "number" && !isNaN(n));
export const COUNT = kind("a whole number", (n) => Number.isSafeInteger(n) && (n as number) >= 0);
export const FUNCTION = kind("a function", (value) => typeof value === "function");
export const OBJECT = kind("an object", (value) => typeof value === "object");
export const RECORD = kind("a plain object", (value) => typeName(value) === "Object");
export const ANY = kind("any value", () => true);
export const VECTORS = kind(`"strings" or "numbers"`, (as) => as === "strings" || as === "numbers");
export const TEXTS = kind(
  "an array of strings",
  (value) => Array.isArray(value) && value.every(TEXT.test),
);
export const SIGNAL = kind(
  "an AbortSignal",
  (value) => typeof (value as AbortSignal).addEventListener === "function",
);
export const FILES = kind(
  "an object with a Blob or a File for each name",
  (value) => RECORD.test(value) && Object.values(value as object).every((f) => f instanceof Blob),
);
/** A missing name must not select the rows of the caller. */
export const USER: Kind = {
  ...kind("the name of a user", (value) => typeof value === "string" && value !== ""),
  refusesNull: true,
};
/** The option `asUser`. A message without a writer must not get the rights of the worker. */
export const AS_USER: Kind = { ...USER, refusesUndefined: true };

/**
 * Returns a copy of the options that are set. Throws a TypeError for an unknown or ill-typed one,
 * because a misspelled `asUser` or `idempotencyKey` would do harm silently.
 */
export function checked<T extends object>(options: T, kinds: Record<keyof T, Kind>): T {
  if (!RECORD.test(options)) {
    throw new TypeError(`the options must be a plain object, but are a ${typeName(options)}`);
  }
  const names = Object.keys(kinds) as (keyof T & string)[];
  const unknown = Object.keys(options).find((name) => !Object.hasOwn(kinds, name));
  if (unknown !== undefined) {
    const known = names.length > 0 ? `the options are ${names.join(", ")}` : "this call has none";
    throw new TypeError(`unknown option ${unknown}; ${known}`);
  }
  const copy = {} as T;
  for (const name of names) {
    const { description, test, refusesNull, refusesUndefined } = kinds[name];
    const value = options[name];
    if (value === undefined && refusesUndefined && name in options) {
      throw new TypeError(`the option ${name} is undefined; pass a name, or leave the option out`);
    }
    if (value === undefined || (value === null && !refusesNull)) continue;
    if (!test(value)) throw new TypeError(`the option ${name} must be ${description}`);
    copy[name] = value;
  }
  return copy;
}

/** Throws a TypeError if a method without options has got some in its further arguments. */
export function checkNoOptions(further: readonly unknown[]): void {
  for (const options of further) if (options !== undefined) checked(options as object, {});
}
