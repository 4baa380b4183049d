// Reads the names that the user may use in SQL.

import type { Client } from "duetdb";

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

export interface Names {
  tables: TableInfo[];
  /** The tables of `system`, and the topics, which have no columns. */
  others: TableInfo[];
  /** The USER and STREAM tables. */
  owned: Omit<TableInfo, "columns">[];
  users: string[];
}

const COLUMNS = "SELECT * FROM system.columns ORDER BY namespace_id, table_name, ordinal_position";
const SYSTEM_COLUMNS = `SELECT table_schema AS namespace_id, table_name, column_name, data_type,
  false AS is_primary_key FROM information_schema.columns WHERE table_schema = 'system'`;
const TOPICS = "SELECT namespace_id AS namespace, name FROM system.topics";
const OWNED = `SELECT namespace_id AS namespace, table_name AS name FROM system.tables
  WHERE table_type IN ('USER', 'STREAM')`;

function byTable(rows: Column[]): TableInfo[] {
  const tables = Map.groupBy(rows, (row) => quoted(row.namespace_id, row.table_name));
  return [...tables.values()].map((columns) => {
    const { namespace_id: namespace = "", table_name: name = "" } = columns[0] ?? {};
    return { namespace, name, columns };
  });
}

export async function loadNames(db: Client, signal: AbortSignal): Promise<Names> {
  const read = async <R>(sql: string): Promise<R[]> => (await db.sql<R>(sql, [], { signal })).rows;
  const [columns, system, topics, owned, users] = await Promise.all([
    read<Column>(COLUMNS),
    read<Column>(SYSTEM_COLUMNS),
    read<Omit<TableInfo, "columns">>(TOPICS),
    read<Omit<TableInfo, "columns">>(OWNED),
    read<{ user_id: string }>("SELECT user_id FROM system.users"),
  ]);
  return {
    tables: byTable(columns),
    others: [...topics.map((topic) => ({ ...topic, columns: [] })), ...byTable(system)],
    owned,
    users: users.map((user) => user.user_id),
  };
}
