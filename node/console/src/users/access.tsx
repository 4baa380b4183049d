// Locks a user out, and erases a user's data.

import type { VNode } from "preact";
import { useCallback, useEffect } from "preact/hooks";

import { change } from "../session";
import { count, literal, time } from "../text";
import { Action } from "../ui/action";
import { usePoll } from "../ui/poll";
import { Progress } from "../ui/states";
import { Table, type Column } from "../ui/table";
import type { UserProps } from "./load";

interface Job {
  job_id: bigint;
  status: string;
  rows_done: bigint;
  error: string | null;
  started_by: string;
  started_at: Date;
}

const JOBS: Column<Job>[] = [
  { title: "Job", cell: (job) => String(job.job_id) },
  {
    title: "Status",
    cell: ({ status, error }) => (
      <>
        <span class={`badge ${{ done: "good", failed: "bad" }[status] ?? "busy"}`}>{status}</span>{" "}
        {error && <span class="bad text">{error}</span>}
      </>
    ),
  },
  { title: "Started", cell: (job) => <time>{time(job.started_at)}</time> },
  { title: "By", cell: (job) => <span class="text">{job.started_by}</span> },
  { title: "Rows done", kind: "number", cell: (job) => count(job.rows_done) },
];

export function LockOut({ session, user: { name, isLockedOut }, onChange }: UserProps): VNode {
  async function alter(how: string, report: string): Promise<string> {
    await change(session, `ALTER USER ${literal(name)} ${how}`);
    return `${name} ${report}.`;
  }
  return (
    <section aria-label="Lock-out">
      <div class="heading">
        <h2>Lock-out</h2>
        {isLockedOut && (
          <Action
            label="End lock-out"
            run={() => alter("LOGIN", "can log in again")}
            onDone={onChange}
          />
        )}
        {!isLockedOut && name !== "root" && (
          <Action
            label="Lock out"
            question={`Lock ${name} out?`}
            run={() => alter("NOLOGIN", "is locked out")}
            onDone={onChange}
          >
            <p>
              Their statements and connections end, and their tokens and API keys are revoked for
              good. Their rows and messages stay.
            </p>
            {name === session.user && (
              <p class="bad">This is you. Only another administrator can undo it.</p>
            )}
          </Action>
        )}
      </div>
      <p>
        {name === "root"
          ? "root can be neither locked out nor erased."
          : isLockedOut
            ? "Every node refuses this user. The lock-out also outlasts an erasure."
            : "This user is not locked out."}
      </p>
    </section>
  );
}

export function Erasure({ session, user: { name }, onChange }: UserProps): VNode | null {
  const load = useCallback(
    (signal: AbortSignal) => {
      const sql = "SELECT * FROM system.jobs WHERE statement = $1 ORDER BY job_id DESC";
      return session.db.sql<Job>(sql, [`DROP USER ${name} PURGE`], { signal });
    },
    [session, name],
  );
  const polled = usePoll(load, 2_000);
  const jobs = polled.data?.rows ?? [];
  // The job can outlast its statement, so the page is read again when it ends.
  const isRunning = jobs.some((job) => job.status === "running");
  useEffect(() => (isRunning ? onChange : undefined), [isRunning, onChange]);
  if (name === "root") return null;
  return (
    <section aria-label="Erasure">
      <div class="heading">
        <h2>Erasure</h2>
        <Action
          label="Erase"
          question={`Erase ${name}?`}
          run={() => change(session, `DROP USER ${literal(name)} PURGE`)}
          onDone={() => (polled.refresh(), onChange())}
        >
          <p>
            This deletes the account, its keys and limits, and the user's own rows, files, messages
            and their history. <strong>It cannot be undone.</strong>
          </p>
          <p>To keep a user of an identity provider from coming back, lock them out first.</p>
          <label>
            Type the name
            <input
              autocomplete="off"
              required
              onInput={({ currentTarget: field }) =>
                field.setCustomValidity(field.value === name ? "" : "This is not the user's name.")
              }
            />
          </label>
        </Action>
      </div>
      <p>
        A background job erases the user's data. Rows in SHARED tables, earlier backups and the
        audit log stay.
      </p>
      {polled.error !== undefined && <Progress of={polled} />}
      {jobs.length > 0 && (
        <Table label="Jobs" columns={JOBS} rows={jobs} keyOf={(of) => String(of.job_id)} />
      )}
    </section>
  );
}
