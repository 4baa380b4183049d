// Checks the names of options.

/** Throws for an unknown option. A misspelled `asUser` or `idempotencyKey` would do harm silently. */
export function checkNames<T extends object>(options: T, ...known: (keyof T & string)[]): void {
  const unknown = Object.keys(options).find((name) => !(known as string[]).includes(name));
  if (unknown === undefined) return;
  throw new TypeError(`unknown option ${unknown}; the options are ${known.join(", ")}`);
}
