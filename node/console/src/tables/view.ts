// The filters, the order and the page of a table's rows: in the address, and as SQL.

import { PAGE_ROWS } from "../sql/results";
import { quoted } from "../text";

type Condition = (column: string, value: () => string) => string;

export const OPERATORS = {
  "=": (column, value) => `${column} = ${value()}`,
  "≠": (column, value) => `(${column} <> ${value()} OR ${column} IS NULL)`,
  "<": (column, value) => `${column} < ${value()}`,
  "≤": (column, value) => `${column} <= ${value()}`,
  ">": (column, value) => `${column} > ${value()}`,
  "≥": (column, value) => `${column} >= ${value()}`,
  contains: (column, value) => `strpos(lower(${column}::text), lower(${value()})) > 0`,
  "is null": (column) => `${column} IS NULL`,
  "is not null": (column) => `${column} IS NOT NULL`,
} satisfies Record<string, Condition>;

export type Operator = keyof typeof OPERATORS;

export interface Filter {
  column: string;
  operator: Operator;
  /** The server converts it to the type of the column. */
  value: string;
}

export interface View {
  filters: Filter[];
  /** Empty for the order of the primary key. */
  sort: string;
  isDescending: boolean;
  /** The number of rows before the page. */
  first: number;
}

export const takesValue = (operator: Operator): boolean => !operator.endsWith("null");

export function viewOf(query: URLSearchParams): View {
  const [operators, values] = [query.getAll("is"), query.getAll("value")];
  const filters = query.getAll("column").map((column, at) => {
    const operator = operators[at] ?? "";
    const known = Object.hasOwn(OPERATORS, operator) ? (operator as Operator) : "=";
    return { column, operator: known, value: values[at] ?? "" };
  });
  const page = /^[1-9]\d{0,8}$/.exec(query.get("page") ?? "")?.[0] ?? 1;
  return {
    filters,
    sort: query.get("sort") ?? "",
    isDescending: query.get("order") === "descending",
    first: (Number(page) - 1) * PAGE_ROWS,
  };
}

/** Returns the fields of the address for the first page with these filters. */
export function fieldsOf(filters: Filter[]): Record<string, string | string[]> {
  return {
    column: filters.map((filter) => filter.column),
    is: filters.map((filter) => filter.operator),
    value: filters.map((filter) => filter.value),
    page: "",
  };
}

/** Returns the query for a page and one further row. `key` is the table's primary key. */
export function queryOf(table: string, key: string[], view: View): [sql: string, params: string[]] {
  const { filters, sort, isDescending, first } = view;
  const params: string[] = [];
  const conditions = filters.map(({ column, operator, value }) =>
    OPERATORS[operator](quoted(column), () => `$${params.push(value)}`),
  );
  // Rows with equal values need the same order on every page. One direction lets an index serve it.
  const order = sort ? [...new Set([sort, ...(key.length > 0 ? key : ["ctid"])])] : key;
  const sorted = order.map((name) => quoted(name) + (isDescending ? " DESC" : ""));
  const clauses = [
    `SELECT * FROM ${table}`,
    conditions.length > 0 && `WHERE ${conditions.join(" AND ")}`,
    sorted.length > 0 && `ORDER BY ${sorted.join(", ")}`,
    `LIMIT ${PAGE_ROWS + 1} OFFSET ${first}`,
  ];
  return [clauses.filter(Boolean).join(" "), params];
}
