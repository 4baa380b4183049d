// Completes the names of tables, topics and columns, and common keywords.

import { ifNotIn, type CompletionSource } from "@codemirror/autocomplete";
import { PostgreSQL, schemaCompletionSource } from "@codemirror/lang-sql";

import { quoted } from "../text";
import type { Names, TableInfo } from "./names";

const KEYWORDS = `ACK ADD ALTER AND AS ASC BEGIN BETWEEN BY CANCEL CANCELLED CASE COLUMN COMMIT
  CONFLICT CONSUME CONSUMER CREATE CRON DEFAULT DELETE DESC DESCRIBE DISTINCT DROP
  EARLIEST ELSE END EXECUTE EXISTS EXPLAIN EXTEND FOR FROM GRANT GROUP HAVING IN
  INDEX INSERT INTO IS JOIN KEY LATEST LEASE LEFT LIKE LIMIT NACK NAME NAMESPACE NOT
  NULL OFFSET OFFSETS ON OR ORDER PARTITION PAUSE PAYLOAD PRIMARY PUBLISH REDRIVE
  RESET RESULT RESUME RETURNING REVOKE ROLLBACK SCHEDULE SELECT SET SHOW SIGNAL
  SOURCE STEP STEPS TABLE THEN TIME TOPIC UNION UPDATE USER VALUE VALUES VIEW WAIT
  WHEN WHERE WITH ZONE`.split(/\s+/);

const columnsOf = (table: TableInfo): string[] => table.columns.map((column) => column.column_name);

/** Offers keywords, and the columns of all tables that the text names. */
function unqualified(tables: TableInfo[]): CompletionSource {
  return (context) => {
    const word = context.matchBefore(/[\w.]*/);
    if (!word || word.text.includes(".") || (word.text === "" && !context.explicit)) return null;
    const words = new Set(context.state.doc.toString().toLowerCase().match(/\w+/g));
    const named = tables.filter((table) => words.has(table.name.toLowerCase()));
    const columns = [...new Set(named.flatMap(columnsOf))].map((label) => {
      const apply = /^(?!offset$)[a-z_][a-z\d_]*$/.test(label) ? label : quoted(label);
      return { label, apply, boost: 1 };
    });
    return { from: word.from, options: [...columns, ...KEYWORDS.map((label) => ({ label }))] };
  };
}

export function completion({ tables, others }: Names): CompletionSource[] {
  const all = [...others, ...tables];
  const namespaces = [...Map.groupBy(all, (table) => table.namespace)].map(([name, inside]) => {
    return [name, Object.fromEntries(inside.map((of) => [of.name, columnsOf(of)]))] as const;
  });
  const schema = Object.fromEntries(namespaces);
  return [
    schemaCompletionSource({ dialect: PostgreSQL, schema, defaultSchema: "public" }),
    ifNotIn(["QuotedIdentifier", "String", "LineComment", "BlockComment"], unqualified(all)),
  ];
}
