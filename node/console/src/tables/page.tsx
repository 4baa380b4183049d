// The list of tables, and the page of one with its rows, columns and policies.

import type { Client } from "duetdb";
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";

import type { PageProps, Session } from "../session";
import { address, duration } from "../text";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Table, type Column } from "../ui/table";
import { hasOwners, loadShape, type Listed, type Shape, type TableColumn } from "./definition";
import { OwnedRows, Rows } from "./rows";

interface Policy {
  policyname: string;
  permissive: string;
  roles: string[];
  cmd: string;
  qual: string | null;
  with_check: string | null;
}

interface Definition extends Shape {
  policies: Policy[];
  hasRowSecurity: boolean;
}

const SHOWN_MAX = 200;
const code = (text: string | null): VNode | null =>
  text ? <code class="text">{text}</code> : null;

function properties({ access_level, ttl_seconds, durable }: Listed): string {
  const ttl = ttl_seconds !== null && `rows expire after ${duration(Number(ttl_seconds) * 1000)}`;
  return [access_level?.toLowerCase(), ttl, !durable && "in memory"].filter(Boolean).join(", ");
}

const TABLES: Column<Listed>[] = [
  { title: "Table", cell: ({ table_id }) => <a href={address("tables", table_id)}>{table_id}</a> },
  { title: "Type", cell: (table) => <span class="badge">{table.table_type}</span> },
  { title: "Properties", cell: properties },
];

const COLUMNS: Column<TableColumn>[] = [
  { title: "Column", cell: (column) => <span class="text">{column.column_name}</span> },
  { title: "Type", cell: (column) => column.data_type.toLowerCase() },
  {
    title: "Constraint",
    cell: (of) => (of.is_primary_key ? "primary key" : !of.is_nullable && "not null"),
  },
  { title: "Default", cell: (column) => code(column.column_default) },
];

const POLICIES: Column<Policy>[] = [
  { title: "Policy", cell: (policy) => <span class="text">{policy.policyname}</span> },
  { title: "For", cell: (policy) => `${policy.cmd}, ${policy.permissive.toLowerCase()}` },
  { title: "To", cell: (policy) => <span class="text">{policy.roles.join(", ")}</span> },
  { title: "Using", kind: "wide", cell: (policy) => code(policy.qual) },
  { title: "With check", kind: "wide", cell: (policy) => code(policy.with_check) },
];

async function loadDefinition(db: Client, table: Listed, signal: AbortSignal): Promise<Definition> {
  const read = async <R,>(sql: string): Promise<R[]> =>
    (await db.sql<R>(sql, [table.namespace_id, table.table_name], { signal })).rows;
  const [shape, policies, secured] = await Promise.all([
    loadShape(db, table, signal),
    read<Policy>(`SELECT * FROM pg_catalog.pg_policies WHERE schemaname = $1 AND tablename = $2
      ORDER BY policyname`),
    read(`SELECT 1 FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
      WHERE nspname = $1 AND relname = $2 AND relrowsecurity`),
  ]);
  return { ...shape, policies, hasRowSecurity: secured.length > 0 };
}

function Policies({ policies, hasRowSecurity }: Definition): VNode {
  if (policies.length === 0) {
    return (
      <Empty>
        {hasRowSecurity
          ? "Row-level security is on and no policy exists, so the role user has no rows."
          : "This table has no policies, and row-level security is off."}
      </Empty>
    );
  }
  return (
    <>
      {hasRowSecurity ? (
        <p class="quiet">Row-level security is on. The policies bind the role user.</p>
      ) : (
        <p class="notice warn">Row-level security is off, so these policies have no effect.</p>
      )}
      <Table label="Policies" columns={POLICIES} rows={policies} keyOf={(of) => of.policyname} />
    </>
  );
}

function Details(props: { session: Session; table: Listed; owner?: string }): VNode {
  const { session, table } = props;
  const load = useCallback(
    (signal: AbortSignal) => loadDefinition(session.db, table, signal),
    [session, table],
  );
  const polled = usePoll(load);
  if (!polled.data) return <Progress of={polled} />;
  const { columns, hasRowSecurity } = polled.data;
  return (
    <>
      <p class="quiet">
        <span class="badge">{table.table_type}</span> {properties(table)}
      </p>
      <h2>Rows</h2>
      {hasOwners(table) && session.role !== "user" ? (
        <OwnedRows {...props} shape={polled.data} hasRowSecurity={hasRowSecurity} />
      ) : (
        <Rows session={session} table={table} shape={polled.data} />
      )}
      <h2>Columns</h2>
      <Table label="Columns" columns={COLUMNS} rows={columns} keyOf={(of) => of.column_name} />
      <h2>Policies</h2>
      <Policies {...polled.data} />
    </>
  );
}

function List({ tables }: { tables: Listed[] }): VNode {
  const [filter, setFilter] = useState("");
  if (tables.length === 0) {
    return <Empty>There is no table that you may read. Begin with CREATE TABLE.</Empty>;
  }
  const found = tables.filter((of) => of.table_id.toLowerCase().includes(filter.toLowerCase()));
  return (
    <>
      <label class="toolbar">
        Name contains{" "}
        <input type="search" onInput={(event) => setFilter(event.currentTarget.value)} />
      </label>
      {found.length === 0 ? (
        <Empty>No name contains this text.</Empty>
      ) : (
        <Table
          label="Tables"
          columns={TABLES}
          rows={found.slice(0, SHOWN_MAX)}
          keyOf={(of) => of.table_id}
        />
      )}
      {found.length > SHOWN_MAX && <p class="quiet">Type a name to find more tables.</p>}
    </>
  );
}

export function TablesPage({ session, id, rest: [owner] }: PageProps): VNode {
  const load = useCallback(
    (signal: AbortSignal) =>
      session.db.sql<Listed>("SELECT * FROM system.tables ORDER BY table_id", [], { signal }),
    [session],
  );
  const polled = usePoll(load);
  const table = polled.data?.rows.find((each) => each.table_id === id);
  return (
    <>
      <h1>{id ?? "Tables"}</h1>
      <Progress of={polled} />
      {polled.data && id === undefined && <List tables={polled.data.rows} />}
      {polled.data && id !== undefined && !table && (
        <Empty>
          This table does not exist, or you may not read it. <a href="#/tables">See all tables.</a>
        </Empty>
      )}
      {table && <Details key={id} session={session} table={table} owner={owner} />}
    </>
  );
}
