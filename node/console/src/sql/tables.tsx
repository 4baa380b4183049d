// The list of tables and columns beside the editor.

import type { VNode } from "preact";
import { useState } from "preact/hooks";

import { quoted } from "../text";
import type { TableInfo } from "./names";

const SHOWN_MAX = 200;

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
