// Explains an empty result that is caused by the owners of rows.

import type { VNode } from "preact";

import { address } from "../text";
import { firstUse } from "./errors";
import type { TableInfo } from "./names";

interface Props {
  text: string;
  /** The number of the statement in the text, from 0. */
  statement: number;
  /** The USER and STREAM tables. */
  owned: Omit<TableInfo, "columns">[];
  user: string;
}

export function OwnerHint({ text, statement, owned, user }: Props): VNode | null {
  const lower = text.toLowerCase();
  // The first test spares most names the parser.
  const has = (name: string): boolean =>
    (name.includes('"') || lower.includes(name.toLowerCase())) &&
    firstUse(name, text, statement) !== undefined;
  const table = owned.find(
    (of) => (of.namespace === "public" || has(of.namespace)) && has(of.name),
  );
  if (!table || has("execute")) return null;
  const id = `${table.namespace}.${table.name}`;
  return (
    <p class="notice warn text">
      Each user has their own rows in {id}, and this statement has read only those of {user}. To
      read another user's, enter the name in <em>As user</em>, or{" "}
      <a href={address("tables", id)}>choose an owner of this table</a>.
    </p>
  );
}
