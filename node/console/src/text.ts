// Formats values for people, and names for SQL and addresses.

export function count(value: number | bigint): string {
  return value.toLocaleString("en-US", { maximumFractionDigits: 1 });
}

export function bytes(value: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  return `${count(value / 1024 ** power)} ${units[power]}`;
}

export function duration(ms: number): string {
  const units = [
    [86_400_000, "d"],
    [3_600_000, "h"],
    [60_000, "min"],
    [1_000, "s"],
  ] as const;
  const [size, unit] = units.find(([size]) => ms >= size) ?? [1, "ms"];
  return `${count(ms / size)} ${unit}`;
}

/** Returns a time in the browser's zone, as in `2026-01-31 12:00:00`. */
export function time(value: number | Date): string {
  return new Date(value).toLocaleString("sv-SE");
}

/** Returns the address of a page. Each part can be any text. */
export function address(...parts: (string | number)[]): string {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}

export function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}

/** Returns the parts of a name in quotes, with dots between them. */
export function quoted(...parts: string[]): string {
  return parts.map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
}
