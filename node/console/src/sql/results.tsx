// The result of a statement, page by page.

import type { VNode } from "preact";
import { useState } from "preact/hooks";

import { count } from "../text";
import { Long, Table, type Column } from "../ui/table";
import { FETCHED_ROWS, type Result } from "./statement";

export const PAGE_ROWS = 50;
const NUMBERS = /^"(SmallInt|Int|BigInt|Float|Double|Numeric)"|^\{"Decimal"/;

interface Props {
  result: Result;
  /** The number of the query's rows before these. */
  offset: number;
  /** The number of the first row to show, counted from the query's first. */
  first: number;
  hasMore: boolean;
  /** Runs the query again for a row that is not among these. */
  onFetch: (offset: number, first: number) => void;
}

function Cell({ value, type }: { value: unknown; type: unknown }): VNode {
  if (value === null) return <span class="badge">NULL</span>;
  if (type === "Bytes" && Array.isArray(value)) {
    const digits = value.map((byte: number) => byte.toString(16).padStart(2, "0"));
    return <Long text={`\\x${digits.join("")}`} />;
  }
  return <Long text={typeof value === "string" ? value : JSON.stringify(value)} />;
}

export function columnsOf(schema: NonNullable<Result["schema"]>): Column<unknown[]>[] {
  return schema.map(({ name, data_type }, at): Column<unknown[]> => {
    const kind = NUMBERS.test(JSON.stringify(data_type)) ? "number" : undefined;
    return { title: name, kind, cell: (row) => <Cell value={row[at]} type={data_type} /> };
  });
}

export function Rows({ result, offset, hasMore, onFetch, ...props }: Props): VNode {
  const [first, setFirst] = useState(props.first);
  const { schema, rows = [], message, row_count } = result;
  if (!schema) return <p class="notice good text">{message ?? `${count(row_count)} rows`}</p>;
  const end = offset + rows.length;
  const shown = rows.slice(first - offset, first - offset + PAGE_ROWS);
  const columns = columnsOf(schema);

  function go(row: number): void {
    if (row >= offset && row < end) setFirst(row);
    else onFetch(row - (row % FETCHED_ROWS), row);
  }

  function jump(row: number): void {
    const at = Math.min(row, hasMore ? Number.MAX_SAFE_INTEGER : end) - 1;
    if (at >= 0) go(at - (at % PAGE_ROWS));
  }

  const range = `Rows ${count(first + 1)} to ${count(first + shown.length)}`;
  return (
    <>
      <div class="toolbar">
        <span>
          {shown.length === 0
            ? "No rows"
            : `${range} of ${hasMore ? "more than " : ""}${count(end)}`}
        </span>
        {(end > PAGE_ROWS || first > 0) && (
          <>
            <button disabled={first === 0} onClick={() => go(first - PAGE_ROWS)}>
              Previous
            </button>
            <button
              disabled={first + PAGE_ROWS >= end && !hasMore}
              onClick={() => go(first + PAGE_ROWS)}
            >
              Next
            </button>
            <label>
              Go to row
              <input
                type="number"
                min={1}
                onChange={(event) => jump(event.currentTarget.valueAsNumber)}
              />
            </label>
          </>
        )}
      </div>
      <Table label="Result" columns={columns} rows={shown} keyOf={(_, at) => first + at} />
    </>
  );
}
