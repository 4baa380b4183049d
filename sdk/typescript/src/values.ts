// Converts between JavaScript's values and the JSON of parameters and cells.

import { typeName } from "./options.js";

/** A row by the names of its columns. Pass a type argument for a more exact type. */
export type Row = Record<string, unknown>;
export type Decoder = (cell: unknown) => unknown;
export type Decoders = ReadonlyMap<string, Decoder>;

/** The form of the values of VECTOR columns. */
export type Vectors = "strings" | "numbers";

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
  /** Has `pk` for a column of the primary key. */
  flags?: string[];
}

/** Returns a text that UTF-8 can encode, and throws a TypeError for any other. */
export function wellFormed(text: string, subject = "a parameter"): string {
  if (text.isWellFormed()) return text;
  const at = text.search(/\p{Surrogate}/u);
  throw new TypeError(
    `${subject} has half of a surrogate pair at index ${at}, ` +
      "as when an emoji is cut in two; cut between characters, or call toWellFormed()",
  );
}

/** Returns the elements of a typed array other than bytes, or undefined for any other value. */
function numbers(value: unknown): (number | bigint)[] | undefined {
  if (!ArrayBuffer.isView(value) || ["Uint8Array", "DataView"].includes(typeName(value))) return;
  const elements = value as Float64Array;
  return typeName(value) === "Float32Array" ? Array.from(elements, shortened) : [...elements];
}

/** Returns a number with few digits that is the same float32. As a double, it has up to 17. */
function shortened(single: number): number {
  for (let digits = 6; digits <= 9; digits += 1) {
    const short = Number(single.toPrecision(digits));
    if (Math.fround(short) === single) return short;
  }
  return single;
}

/** Returns a parameter that is JSON in any place. An array alone can also be an SQL array. */
export function json(value: unknown): string {
  return JSON.stringify(value, jsonPart);
}

/** Works like `json`, but turns bytes into the text of a BYTES parameter, such as `\xff`. */
export function jsonWithBytes(value: unknown): string {
  return JSON.stringify(value, function (this: Row, name, part: unknown) {
    // For a Buffer, `part` is already the result of its `toJSON`.
    const original = this[name];
    return original instanceof Uint8Array ? bytesText(original) : jsonPart(name, part);
  });
}

function bytesText(bytes: Uint8Array): string {
  return `\\x${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

function jsonPart(_: string, part: unknown): unknown {
  return typeof part === "bigint" ? String(part) : (numbers(part) ?? part);
}

const JSON_TYPES = ["Undefined", "Null", "Boolean", "Number", "String", "Array", "Object"];

/** Works like `json`, but throws a TypeError for a part that JSON would lose, such as a Map. */
export function strictJson(
  value: unknown,
  subject: string,
  expand = (object: object): object => object,
): string {
  try {
    return JSON.stringify(value ?? null, (name, given: unknown) => {
      const part = jsonPart(wellFormed(name), given);
      if (typeof part === "string") return wellFormed(part);
      if (typeof part === "number" && !Number.isFinite(part)) throw new Error(`it has ${part}`);
      if (!JSON_TYPES.includes(typeName(part))) throw new Error(`it has a ${typeName(part)}`);
      return typeName(part) === "Object" ? expand(part as object) : part;
    });
  } catch (cause) {
    throw new TypeError(`${subject} is not JSON: ${(cause as Error).message}`, { cause });
  }
}

/** Returns an element of an array. An object stays one, so that the array can be JSON. */
function element(value: unknown): unknown {
  const [cell] = encode(value);
  // Any other result of `toJSON` needs its text to be an element of a JSONB[].
  const isObject = typeName(value) === "Object" && typeof cell === "string" && cell[0] === "{";
  return isObject ? parsed(cell) : cell;
}

/** Returns the text of a list as a JSON array, if it differs from the cell of `encode`. */
export function jsonForm(list: unknown, cells: unknown): string | null {
  if (!Array.isArray(list)) return null;
  let differs = false;
  function plain(value: unknown, cell: unknown): unknown {
    if (Array.isArray(value)) return value.map((it, at) => plain(it, (cell as unknown[])[at]));
    if (typeof cell !== "string" || typeName(value) !== "Object") return cell;
    differs = true;
    return parsed(cell);
  }
  const form = plain(list, cells);
  return differs ? JSON.stringify(form) : null;
}

function parsed(text: string): unknown {
  // Nodes refuse an array with half of a surrogate pair. `JSON.stringify` escapes only such halves.
  return JSON.parse(text.replace(/\\\\|\\ud[89a-f]../g, (it) => (it === "\\\\" ? it : "\ufffd")));
}

/** Returns a parameter as JSON, and its SQL type if the JSON does not show it. */
export function encode(value: unknown): [cell: unknown, type: string | null] {
  if (typeof value === "number" && !Number.isFinite(value)) return [String(value), "DOUBLE"];
  // JSON has the shortest digits of a double, which as an integer are another number.
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) return [value, "DOUBLE"];
  if (value === null || typeof value === "boolean" || typeof value === "number") {
    return [value, null];
  }
  if (typeof value === "string") return [wellFormed(value), null];
  if (typeof value === "bigint") {
    return [String(value), BigInt.asIntN(64, value) === value ? "BIGINT" : "NUMERIC"];
  }
  if (value instanceof Date) return [timeText(value), "TIMESTAMPTZ"];
  if (value instanceof Uint8Array) return [bytesText(value), "BYTES"];
  const elements = Array.isArray(value) ? value : numbers(value);
  if (elements) return [elements.map(element), null];
  // JSON would turn a Map, a Blob or a Promise into an empty object.
  const kind = typeName(value);
  if (kind === "Object") return [json(value), null];
  throw new TypeError(`a parameter cannot have the type ${kind}`);
}

/** The texts of the times from the database that have microseconds, which a `Date` drops. */
const exactTimes = new WeakMap<Date, string>();

function date(text: string): Date | string {
  const time = new Date(text);
  if (!/^\d{4}-.*Z$/.test(text) || Number.isNaN(time.getTime())) return text;
  if (/\.\d{3}0*[1-9]/.test(text)) exactTimes.set(time, text);
  return time;
}

/** Returns the text of a time. It has its microseconds again, unless the program has changed it. */
function timeText(time: Date): string {
  const exact = exactTimes.get(time);
  return exact && Date.parse(exact) === time.getTime() ? exact : time.toISOString();
}

const PARSERS: Record<string, (text: string) => unknown> = {
  BigInt,
  Float: Number,
  Double: Number,
  Timestamp: date,
  DateTime: date,
  Json: JSON.parse,
  File: JSON.parse,
  Vector: JSON.parse,
};

/** PostgreSQL's object ids of VECTOR and of its array type. */
const VECTOR_TYPES = [14_000, 14_001];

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
    return isBytes ? Uint8Array.from(cell) : cell.map((each) => decode(type, each));
  }
  const parse = PARSERS[type];
  try {
    return parse && typeof cell === "string" ? parse(cell) : cell;
  } catch {
    // The type of the column has changed since the node has sent a live row.
    return cell;
  }
}

/** Returns the function that converts the cells of a column. Payloads have JSON inline. */
export function decoder(column: Column, vectors: Vectors, inPayload = false): Decoder {
  if (vectors === "numbers" && VECTOR_TYPES.includes(column.pg_type ?? 0)) {
    return (cell) => decode("Vector", cell);
  }
  const type = typeof column.data_type === "string" ? column.data_type : "Numeric";
  if (type === "Array") {
    const inner = ELEMENTS[column.pg_type ?? 0] ?? "Text";
    if (inner === "Json" && inPayload) return (cell) => cell;
    return (cell) => (Array.isArray(cell) ? cell.map((each) => decode(inner, each)) : cell);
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
