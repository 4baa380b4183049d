// The tables and columns that the user may read.

import type { SQLNamespace } from "@codemirror/lang-sql";
import type { Client } from "duetdb";
import type { VNode } from "preact";
import { useState } from "preact/hooks";

import { quoted } from "../text";

interface Column {
  namespace_id: string;
  table_name: string;
  column_name: string;
  data_type: string;
  is_primary_key: boolean;
}

export interface TableInfo {
  namespace: string;
  name: string;
  columns: Column[];
}

const SHOWN_MAX = 200;

export async function loadTables(db: Client, signal: AbortSignal): Promise<TableInfo[]> {
  const sql = "SELECT * FROM system.columns ORDER BY namespace_id, table_name, ordinal_position";
  const { rows } = await db.sql<Column>(sql, [], { signal });
  const tables = Map.groupBy(rows, (row) => quoted(row.namespace_id, row.table_name));
  return [...tables.values()].map((columns) => {
    return {
      namespace: columns[0]?.namespace_id ?? "",
      name: columns[0]?.table_name ?? "",
      columns,
    };
  });
}

/** Returns the names for the editor's completion. */
export function completions(tables: TableInfo[]): SQLNamespace {
  const entry = ({ name, columns }: TableInfo): [string, string[]] => [
    name,
    columns.map((column) => column.column_name),
  ];
  const namespaces = [...Map.groupBy(tables, (table) => table.namespace)];
  return Object.fromEntries(
    namespaces.map(([name, all]) => [name, Object.fromEntries(all.map(entry))]),
  );
}

export function Tables(props: { tables: TableInfo[]; onQuery: (sql: string) => void }): VNode {
  const [filter, setFilter] = useState("");
  if (props.tables.length === 0) {
    return <p class="quiet">There is no table that you may read. Begin with CREATE TABLE.</p>;
  }
  const label = (table: TableInfo): string => `${table.namespace}.${table.name}`;
  const found = props.tables.filter((of) => label(of).toLowerCase().includes(filter.toLowerCase()));
  return (
    <>
      <input
        type="search"
        aria-label="Find a table"
        placeholder="Find a table"
        onInput={(event) => setFilter(event.currentTarget.value)}
      />
      {found.slice(0, SHOWN_MAX).map((table) => (
        <details key={label(table)}>
          <summary>{label(table)}</summary>
          <ul>
            {table.columns.map((column) => (
              <li>
                {column.column_name}{" "}
                <span class="quiet">
                  {column.data_type.toLowerCase()}
                  {column.is_primary_key && ", key"}
                </span>
              </li>
            ))}
          </ul>
          <button
            class="link"
            onClick={() => props.onQuery(`SELECT * FROM ${quoted(table.namespace, table.name)}`)}
          >
            Insert a query
          </button>
        </details>
      ))}
      {found.length === 0 && <p class="quiet">No name contains this text.</p>}
      {found.length > SHOWN_MAX && <p class="quiet">Type a name to find more tables.</p>}
    </>
  );
}
