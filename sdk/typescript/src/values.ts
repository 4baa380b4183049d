// Converts between JavaScript's values and the JSON of parameters and cells.

/** A row by the names of its columns. Pass a type argument for a more exact type. */
export type Row = Record<string, unknown>;
export type Decoder = (cell: unknown) => unknown;
export type Decoders = ReadonlyMap<string, Decoder>;

/** The value of a FILE column. `download` returns the content. */
export interface FileCell {
  id: string;
  sub: string;
  name: string;
  size: number;
  mime: string;
  sha256: string;
}

export interface Column {
  name: string;
  data_type: string | object;
  pg_type?: number;
}

/** Returns a parameter for a JSON column. An object is JSON anyway, but an array is an SQL array. */
export function json(value: unknown): string {
  return JSON.stringify(value, (_, part: unknown) =>
    typeof part === "bigint" ? String(part) : part,
  );
}

/** Returns a parameter as JSON, and its SQL type if the JSON does not show it. */
export function encode(value: unknown): [cell: unknown, type: string | null] {
  if (typeof value === "number" && !Number.isFinite(value)) return [String(value), "DOUBLE"];
  // JSON has the shortest digits of a double, which as an integer are another number.
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) return [value, "DOUBLE"];
  if (value === null || ["boolean", "number", "string"].includes(typeof value)) {
    return [value, null];
  }
  if (typeof value === "bigint") {
    return [String(value), BigInt.asIntN(64, value) === value ? "BIGINT" : "NUMERIC"];
  }
  if (value instanceof Date) return [value.toISOString(), "TIMESTAMPTZ"];
  if (value instanceof Uint8Array) {
    const digits = Array.from(value, (byte) => byte.toString(16).padStart(2, "0"));
    return [`\\x${digits.join("")}`, "BYTES"];
  }
  if (Array.isArray(value)) return [value.map((element) => encode(element)[0]), null];
  // JSON would turn a Map, a Blob or a Promise into an empty object.
  const kind = Object.prototype.toString.call(value).slice(8, -1);
  if (kind === "Object") return [json(value), null];
  throw new TypeError(`a parameter cannot have the type ${kind}`);
}

function date(text: string): Date | string {
  const time = new Date(text);
  return /^\d{4}-.*Z$/.test(text) && !Number.isNaN(time.getTime()) ? time : text;
}

const PARSERS: Record<string, (text: string) => unknown> = {
  BigInt,
  Float: Number,
  Double: Number,
  Timestamp: date,
  DateTime: date,
  Json: JSON.parse,
  File: JSON.parse,
};

/** The type of the elements, by PostgreSQL's object id of the array type. */
const ELEMENTS: Record<number, string> = {
  199: "Json",
  1001: "Bytes",
  1016: "BigInt",
  1021: "Float",
  1022: "Double",
  1115: "Timestamp",
  1185: "DateTime",
  3807: "Json",
};

function decode(type: string, cell: unknown): unknown {
  if (Array.isArray(cell)) {
    const isBytes = type === "Bytes" && cell.every((byte) => typeof byte === "number");
    return isBytes ? Uint8Array.from(cell) : cell.map((element) => decode(type, element));
  }
  const parse = PARSERS[type];
  try {
    return parse && typeof cell === "string" ? parse(cell) : cell;
  } catch {
    // The column had another type when the message was written.
    return cell;
  }
}

/** Returns the function that converts the cells of a column. Payloads have JSON inline. */
export function decoder(column: Column, inPayload = false): Decoder {
  const type = typeof column.data_type === "string" ? column.data_type : "Numeric";
  if (type === "Array") {
    const element = ELEMENTS[column.pg_type ?? 0] ?? "Text";
    return (cell) => (Array.isArray(cell) ? cell.map((each) => decode(element, each)) : cell);
  }
  return (cell) => (type === "Json" && inPayload ? cell : decode(type, cell));
}

/** Converts the cells of a row. Those of unknown columns stay as they are. */
export function decodeRow(row: Row, decoders: Decoders): Row {
  const cells = Object.entries(row).map(([name, cell]) => {
    const convert = decoders.get(name);
    return [name, convert ? convert(cell) : cell] as const;
  });
  return Object.fromEntries(cells);
}
