// The running and slow statements and the open transactions of all nodes.

import type { VNode } from "preact";
import { useCallback } from "preact/hooks";

import { isAdmin, type Session } from "./session";
import { duration, time } from "./text";
import { Action } from "./ui/action";
import { usePoll } from "./ui/poll";
import { Empty, Progress } from "./ui/states";
import { Long, Table, type Column } from "./ui/table";

interface Row {
  pid: number | null;
  node_id: bigint;
  user_id: string;
  client_addr: string | null;
  state: string;
  query: string;
  started_at: Date;
  duration_ms: bigint;
  in_transaction: boolean;
  rows_returned: bigint | null;
  keys_read: bigint | null;
}

const QUERY = "SELECT * FROM system.activity ORDER BY started_at";

const COLUMNS: Column<Row>[] = [
  { title: "Started", cell: (row) => <time>{time(row.started_at)}</time> },
  { title: "Duration", kind: "number", cell: (row) => duration(Number(row.duration_ms)) },
  { title: "User", cell: (row) => <Long text={row.user_id} /> },
  { title: "Client", cell: (row) => row.client_addr },
  { title: "Node", cell: (row) => String(row.node_id) },
  {
    title: "Statement",
    kind: "wide",
    cell: ({ query, state, in_transaction }) => (
      <>
        <code>
          <Long text={query} />
        </code>
        {state === "active" && in_transaction && <span class="badge">in a transaction</span>}
        {state.endsWith("(aborted)") && <span class="badge bad">aborted</span>}
      </>
    ),
  },
];

const ROWS: Column<Row> = {
  title: "Rows",
  kind: "number",
  cell: (row) => row.rows_returned?.toLocaleString("en") ?? "",
};
const KEYS: Column<Row> = {
  title: "Keys read",
  kind: "number",
  cell: (row) => row.keys_read?.toLocaleString("en") ?? "",
};

interface ListProps {
  title: string;
  rows: Row[];
  counts?: Column<Row>[];
  action?: (row: Row) => VNode;
  empty: string;
}

function List({ title, rows, counts = [], action, empty }: ListProps): VNode {
  const columns = [...COLUMNS, ...counts];
  if (action) columns.push({ title: "Actions", kind: "actions", cell: action });
  // A confirmation must not pass on to the next statement of the same connection.
  const keyOf = (row: Row, at: number): string => `${row.pid ?? at} ${row.started_at.getTime()}`;
  return (
    <>
      <h2>{title}</h2>
      {rows.length > 0 ? (
        <Table label={title} columns={columns} rows={rows} keyOf={keyOf} />
      ) : (
        <Empty>{empty}</Empty>
      )}
    </>
  );
}

export function ActivityPage({ session }: { session: Session }): VNode {
  const { db } = session;
  const load = useCallback((signal: AbortSignal) => db.sql<Row>(QUERY, [], { signal }), [db]);
  const polled = usePoll(load, 2_000);
  const inState = (state: string): Row[] =>
    polled.data?.rows.filter((row) => row.state.startsWith(state) && row.query !== QUERY) ?? [];

  const action = (label: string, question: string, effect: string) => (row: Row) => {
    async function run(): Promise<string> {
      const sql = "SELECT pg_cancel_backend($1) AS found";
      const { rows } = await db.sql<{ found: boolean }>(sql, [row.pid]);
      return rows[0]?.found ? "The cancel was sent." : "It has already ended.";
    }
    return (
      <Action label={label} question={question} run={run} onDone={polled.refresh}>
        <pre class="text">{row.query}</pre>
        <p>{effect}</p>
      </Action>
    );
  };

  return (
    <>
      <h1>Activity</h1>
      {!isAdmin(session) && (
        <p class="quiet">You see your own statements. The role dba sees all.</p>
      )}
      <Progress of={polled} />
      {polled.data && (
        <>
          <List
            title="Running statements"
            rows={inState("active")}
            action={action(
              "Cancel statement",
              "Cancel this statement?",
              "Its client gets an error, unless the statement is already being committed.",
            )}
            empty="No statement is running. This page updates by itself."
          />
          <List
            title="Idle transactions"
            rows={inState("idle")}
            action={action(
              "Roll back",
              "Roll back this transaction?",
              "Its changes are discarded, and its locks are released.",
            )}
            empty="No transaction waits for its client."
          />
          <List
            title="Slow statements"
            rows={inState("finished").reverse()}
            counts={isAdmin(session) ? [ROWS, KEYS] : [ROWS]}
            empty="No statement has taken a second or more since the nodes started."
          />
        </>
      )}
    </>
  );
}
