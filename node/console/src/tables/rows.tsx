// The rows of a table, page by page, and the choice of their owner.

import { DuetError } from "duetdb";
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";

import { isAdmin, type Session } from "../session";
import { columnsOf, PAGE_ROWS } from "../sql/results";
import type { Result } from "../sql/statement";
import { address, bytes, count, literal, quoted } from "../text";
import { fields } from "../ui/form";
import { usePoll } from "../ui/poll";
import { currentAddress, setQuery, useQuery, withQuery } from "../ui/query";
import { Empty, Failure, Progress } from "../ui/states";
import { Table, type Column } from "../ui/table";
import type { Listed, Shape } from "./definition";
import { Filters } from "./filters";
import { queryOf, viewOf } from "./view";

interface Props {
  session: Session;
  table: Listed;
  shape: Shape;
  owner?: string;
}

interface Owner {
  user_id: string;
  bytes: bigint | null;
}

type Loaded = Partial<Result> & { request: string; first: number; error?: DuetError };

const OWNERS_MAX = 50;

export function Rows(props: Props & { ignoresPolicies?: boolean }): VNode {
  const { session, table, shape, owner, ignoresPolicies } = props;
  const view = viewOf(useQuery());
  const [query, params] = queryOf(quoted(table.namespace_id, table.table_name), shape.key, view);
  const how = ignoresPolicies ? "WITHOUT POLICIES" : "";
  const sql = owner ? `EXECUTE AS USER ${literal(owner)} ${how} (${query})` : query;
  const [request, { first }] = [JSON.stringify({ sql, params }), view];
  const load = useCallback(
    async (signal: AbortSignal): Promise<Loaded> => {
      const options = { body: JSON.parse(request) as object, timeoutSeconds: 60, signal };
      try {
        const { results } = await session.db.request<{ results: Result[] }>("/v1/api/sql", options);
        return { ...results[0], request, first };
      } catch (error) {
        // Another attempt would fail too, as with a value that does not fit its column.
        if (error instanceof DuetError && !error.retryable) return { error, request, first };
        throw error;
      }
    },
    [session, request, first],
  );
  const polled = usePoll(load);
  const { schema = [], rows = [], error, first: shownFirst = 0 } = polled.data ?? {};
  const shown = rows.slice(0, PAGE_ROWS);
  const isOutdated = polled.data?.request !== request;
  const goTo = (row: number): void => setQuery({ page: row > 0 ? `${row / PAGE_ROWS + 1}` : "" });
  const sorting = { by: view.sort || (shape.key[0] ?? ""), isDescending: view.isDescending };
  function onSort(sort: string): void {
    const isReversed = sort === sorting.by && !sorting.isDescending;
    setQuery({ sort, order: isReversed ? "descending" : "", page: "" });
  }
  return (
    <>
      <Filters columns={shape.columns.map((column) => column.column_name)} view={view} />
      <div class="toolbar">
        <span>
          {isOutdated
            ? "Loading…"
            : shown.length > 0
              ? `Rows ${count(first + 1)} to ${count(first + shown.length)}`
              : `No rows${view.filters.length > 0 && first === 0 && !error ? " match" : ""}`}
        </span>
        <button disabled={first === 0} onClick={() => goTo(0)}>
          First
        </button>
        <button disabled={first === 0} onClick={() => goTo(first - PAGE_ROWS)}>
          Previous
        </button>
        <button disabled={rows.length <= PAGE_ROWS} onClick={() => goTo(shownFirst + PAGE_ROWS)}>
          Next
        </button>
        <button onClick={polled.refresh}>Refresh</button>
      </div>
      {polled.error !== undefined && <Progress of={polled} />}
      {error && !isOutdated && <Failure error={error} />}
      {shown.length > 0 && (
        <Table
          label="Rows"
          columns={columnsOf(schema)}
          rows={shown}
          keyOf={(_, at) => shownFirst + at}
          sorting={{ ...sorting, onSort }}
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
  const ignoresPolicies = useQuery().has("hidden") && isAdmin(session);
  const choose = (event: SubmitEvent): void =>
    location.assign(
      withQuery(
        address("tables", table.table_id, fields(event).owner ?? ""),
        { page: "" },
        currentAddress()[1],
      ),
    );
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
              onChange={(event) =>
                setQuery({ hidden: event.currentTarget.checked ? "yes" : "", page: "" })
              }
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
