// The form that adds a filter to a table's rows, and the list of those that apply.

import type { VNode } from "preact";
import { useState } from "preact/hooks";

import { fields } from "../ui/form";
import { setQuery } from "../ui/query";
import { fieldsOf, OPERATORS, takesValue, type Filter, type Operator, type View } from "./view";

const describe = ({ column, operator, value }: Filter): string =>
  `${column} ${operator}${takesValue(operator) ? ` ${value || "''"}` : ""}`;

export function Filters({ columns, view }: { columns: string[]; view: View }): VNode {
  const { filters, sort, isDescending } = view;
  const [operator, setOperator] = useState<Operator>("=");
  const [value, setValue] = useState("");
  const options = columns.map((name) => <option value={name}>{name}</option>);

  function add(event: SubmitEvent): void {
    const { column = "" } = fields(event);
    setQuery(fieldsOf([...filters, { column, operator, value }]));
    setValue("");
  }

  return (
    <>
      <form class="toolbar" role="search" onSubmit={add}>
        <label>
          Where <select name="column">{options}</select>
        </label>
        <select
          aria-label="Operator"
          onChange={(event) => setOperator(event.currentTarget.value as Operator)}
        >
          {Object.keys(OPERATORS).map((name) => (
            <option>{name}</option>
          ))}
        </select>
        {takesValue(operator) && (
          <input
            aria-label="Value"
            placeholder="value"
            autocomplete="off"
            value={value}
            onInput={(event) => setValue(event.currentTarget.value)}
          />
        )}
        <button>Add filter</button>
      </form>
      {/* A narrow screen shows no headings of columns. */}
      <div class="toolbar on-narrow">
        <label>
          Sort by
          <select
            value={sort}
            onChange={(event) => setQuery({ sort: event.currentTarget.value, page: "" })}
          >
            <option value="">default</option>
            {options}
          </select>
        </label>
        <label>
          <input
            type="checkbox"
            checked={isDescending}
            onChange={() => setQuery({ order: isDescending ? "" : "descending", page: "" })}
          />
          Descending
        </label>
      </div>
      {filters.length > 0 && (
        <ul class="toolbar filters" aria-label="Filters">
          {filters.map((filter, at) => (
            <li>
              <code class="text">{describe(filter)}</code>
              <button
                class="link"
                aria-label={`Remove the filter ${describe(filter)}`}
                onClick={() => setQuery(fieldsOf(filters.filter((_, other) => other !== at)))}
              >
                ✕
              </button>
            </li>
          ))}
          <li>
            <button class="link" onClick={() => setQuery(fieldsOf([]))}>
              Remove all
            </button>
          </li>
        </ul>
      )}
    </>
  );
}
