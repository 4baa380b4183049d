// The rows of a table, page by page, and the choice of their owner.

import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";

import { isAdmin, type Session } from "../session";
import { columnsOf, PAGE_ROWS } from "../sql/results";
import type { Result } from "../sql/statement";
import { address, bytes, count, literal, quoted } from "../text";
import { fields } from "../ui/form";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Table, type Column } from "../ui/table";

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

interface Props {
  session: Session;
  table: Listed;
  /** The columns of the primary key. */
  order: string[];
  owner?: string;
}

interface Owner {
  user_id: string;
  bytes: bigint | null;
}

const OWNERS_MAX = 50;

export function Rows(props: Props & { ignoresPolicies?: boolean }): VNode {
  const { session, table, order, owner, ignoresPolicies } = props;
  const [first, setFirst] = useState(0);
  const sorted = order.length > 0 ? `ORDER BY ${order.map((name) => quoted(name)).join()}` : "";
  const query = `SELECT * FROM ${quoted(table.namespace_id, table.table_name)} ${sorted}
    LIMIT ${PAGE_ROWS + 1} OFFSET ${first}`;
  const how = ignoresPolicies ? "WITHOUT POLICIES" : "";
  const sql = owner ? `EXECUTE AS USER ${literal(owner)} ${how} (${query})` : query;
  const load = useCallback(
    async (signal: AbortSignal) => {
      const options = { body: { sql }, timeoutSeconds: 60, signal };
      const { results } = await session.db.request<{ results: Result[] }>("/v1/api/sql", options);
      return { ...results[0], first };
    },
    [session, sql, first],
  );
  const polled = usePoll(load);
  if (!polled.data) return <Progress of={polled} />;
  const { schema = [], rows = [], first: shownFirst } = polled.data;
  const shown = rows.slice(0, PAGE_ROWS);
  return (
    <>
      <div class="toolbar">
        <span>
          {shown.length === 0
            ? "No rows"
            : `Rows ${count(shownFirst + 1)} to ${count(shownFirst + shown.length)}`}
        </span>
        <button disabled={shownFirst === 0} onClick={() => setFirst(shownFirst - PAGE_ROWS)}>
          Previous
        </button>
        <button
          disabled={rows.length <= PAGE_ROWS}
          onClick={() => setFirst(shownFirst + PAGE_ROWS)}
        >
          Next
        </button>
        <button onClick={polled.refresh}>Refresh</button>
      </div>
      <Progress of={polled} />
      {shown.length > 0 && (
        <Table
          label="Rows"
          columns={columnsOf(schema)}
          rows={shown}
          keyOf={(_, at) => shownFirst + at}
        />
      )}
    </>
  );
}

function Owners({ session, table }: Props): VNode {
  const load = useCallback(
    (signal: AbortSignal) => {
      const sql = `SELECT user_id, bytes FROM system.row_owners
        WHERE namespace_id = $1 AND table_name = $2
        ORDER BY bytes DESC, user_id LIMIT ${OWNERS_MAX + 1}`;
      const name = [table.namespace_id, table.table_name];
      return session.db.sql<Owner>(sql, name, { signal, timeoutSeconds: 60 });
    },
    [session, table],
  );
  const polled = usePoll(load);
  if (!polled.data) return <Progress of={polled} />;
  const { rows } = polled.data;
  if (rows.length === 0) {
    const reason = "The owners of a table in memory are not listed. Enter a name.";
    return <Empty>{table.durable ? "No user has rows in this table." : reason}</Empty>;
  }
  const columns: Column<Owner>[] = [
    {
      title: "Owner",
      cell: ({ user_id }) => (
        <a class="text" href={address("tables", table.table_id, user_id)}>
          {user_id}
        </a>
      ),
    },
  ];
  if (rows.some((row) => row.bytes !== null)) {
    columns.push({ title: "Bytes", kind: "number", cell: (row) => bytes(Number(row.bytes)) });
  }
  return (
    <>
      <Table
        label="Owners"
        columns={columns}
        rows={rows.slice(0, OWNERS_MAX)}
        keyOf={(of) => of.user_id}
      />
      {rows.length > OWNERS_MAX && <p class="quiet">There are more owners. Enter a name.</p>}
    </>
  );
}

/** Shows the rows of one owner of a USER or STREAM table, or else the owners. */
export function OwnedRows(props: Props & { hasRowSecurity: boolean }): VNode {
  const { session, table, owner, hasRowSecurity } = props;
  const [ignoresPolicies, setIgnoresPolicies] = useState(false);
  const choose = (event: SubmitEvent): void =>
    location.assign(address("tables", table.table_id, fields(event).owner ?? ""));
  return (
    <>
      <form class="toolbar" onSubmit={choose}>
        <label>
          Owner <input key={owner} name="owner" defaultValue={owner} autocomplete="off" required />
        </label>
        <button>Show rows</button>
        {owner && isAdmin(session) && <a href={address("tables", table.table_id)}>All owners</a>}
        {owner && <a href={address("users", owner)}>This user's page</a>}
        {owner && hasRowSecurity && isAdmin(session) && (
          <label>
            <input
              type="checkbox"
              checked={ignoresPolicies}
              onChange={(event) => setIgnoresPolicies(event.currentTarget.checked)}
            />
            Also rows that policies hide
          </label>
        )}
      </form>
      {owner ? (
        <Rows key={`${ignoresPolicies} ${owner}`} {...props} ignoresPolicies={ignoresPolicies} />
      ) : (
        <>
          <p class="quiet">
            Each user has their own rows in this table, so choose an owner. The audit log records
            each read. {!isAdmin(session) && "The role dba also sees a list of the owners."}
          </p>
          {isAdmin(session) && <Owners {...props} />}
        </>
      )}
    </>
  );
}
