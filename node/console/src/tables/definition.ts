// Reads what both the page of a table and the links to its rows must know about it.

import type { Client } from "duetdb";

/** A row of `system.tables`. */
export interface Listed {
  table_id: string;
  namespace_id: string;
  table_name: string;
  table_type: string;
  access_level: string | null;
  ttl_seconds: bigint | null;
  durable: boolean;
}

export interface TableColumn {
  column_name: string;
  data_type: string;
  is_nullable: boolean;
  is_primary_key: boolean;
  column_default: string | null;
}

export interface Shape {
  columns: TableColumn[];
  /** The names in the primary key, whose order can differ from that of the columns. */
  key: string[];
}

export const hasOwners = (table: Listed): boolean => ["USER", "STREAM"].includes(table.table_type);

export async function loadShape(db: Client, table: Listed, signal: AbortSignal): Promise<Shape> {
  const read = async <R>(sql: string): Promise<R[]> =>
    (await db.sql<R>(sql, [table.namespace_id, table.table_name], { signal })).rows;
  const [columns, key] = await Promise.all([
    read<TableColumn>(`SELECT * FROM system.columns WHERE namespace_id = $1 AND table_name = $2
      ORDER BY ordinal_position`),
    read<{ column_name: string }>(`SELECT column_name FROM information_schema.key_column_usage
      WHERE table_schema = $1 AND table_name = $2 AND constraint_name IN (
        SELECT constraint_name FROM system.constraints
        WHERE namespace_id = $1 AND table_name = $2 AND constraint_type = 'PRIMARY KEY')
      ORDER BY ordinal_position`),
  ]);
  return { columns, key: key.map((column) => column.column_name) };
}
