// A table, and cells with users' texts.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";

export interface Column<R> {
  title: string;
  cell: (row: R) => ComponentChildren;
  kind?: "number" | "narrow" | "wide" | "actions";
}

interface Props<R> {
  label: string;
  columns: Column<R>[];
  rows: R[];
  /** Identifies a row, so that it keeps the focus while others come and go. */
  keyOf: (row: R, at: number) => string | number;
  /** Makes the headings buttons. `by` is the title of the column by which the rows are sorted. */
  sorting?: { by: string; isDescending: boolean; onSort: (title: string) => void };
}

export function Table<R>({ label, columns, rows, keyOf, sorting }: Props<R>): VNode {
  const direction = sorting?.isDescending ? "descending" : "ascending";
  return (
    <div class="table" tabIndex={0} role="group" aria-label={label}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ title, kind }) => (
              <th
                scope="col"
                class={kind}
                aria-sort={sorting?.by === title ? direction : undefined}
              >
                {sorting ? (
                  <button onClick={() => sorting.onSort(title)}>{title}</button>
                ) : (
                  <span class={kind === "actions" ? "unseen" : undefined}>{title}</span>
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, at) => (
            <tr key={keyOf(row, at)}>
              {columns.map(({ title, cell, kind }) => (
                <td class={kind} data-title={title}>
                  <div>{cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

const SHORT_CHARACTERS = 200;

/** Shows the beginning of a text, and `whole` on request. */
export function Long({ text, whole = text }: { text: string; whole?: string }): VNode {
  const [isOpen, setOpen] = useState(false);
  const isCut = text.length > SHORT_CHARACTERS;
  const short = isCut ? `${text.slice(0, SHORT_CHARACTERS)}…` : text;
  return (
    <>
      <span class="text">{isOpen ? whole : short}</span>{" "}
      {whole !== short && (
        <button class="link" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? "Less" : "More"}
        </button>
      )}
    </>
  );
}
