// The members of the cluster and its problems. This page needs no quorum.

import type { VNode } from "preact";
import { useCallback } from "preact/hooks";

import { base, isAdmin, LOCAL, PATIENT, type Session } from "./session";
import { bytes, count, duration, time } from "./text";
import { Action } from "./ui/action";
import { usePoll } from "./ui/poll";
import { Empty, Progress } from "./ui/states";
import { Table, type Column } from "./ui/table";

interface Member {
  node_id: number;
  role: string;
  http: string;
  voter: boolean;
  draining: boolean;
  lag: number | null;
  version: string | null;
  disk_free_bytes: number | null;
  disk_full: boolean | null;
  connection_error?: string;
}

interface Status {
  leader_id: number | null;
  term: number;
  members: Member[];
  archived_seconds_ago?: number;
  quorum: { leader_id: number | null; voters: number; responding: number; needed: number };
}

interface Finding {
  what: string;
  todo: string;
}

interface Diagnosis {
  findings: Finding[];
  last_backup: { finished_at: string; bytes: number } | null;
}

const responds = (member: Member): boolean => member.role !== "unreachable";

/** Asks a member whether it is ready, as a load balancer would. */
async function readiness({ node_id, http }: Member): Promise<Finding[]> {
  try {
    const response = await fetch(`${base(http)}/ready`, { signal: AbortSignal.timeout(1_000) });
    const { reason } = (await response.json()) as { reason?: string };
    const todo = "wait until it has caught up; if it does not, read its log";
    return reason ? [{ what: `node ${node_id} is not ready: ${reason}`, todo }] : [];
  } catch {
    // Clients may reach a node that this browser cannot reach.
    return [];
  }
}

async function loadCluster(
  session: Session,
  signal: AbortSignal,
): Promise<{ status: Status; diagnosis?: Diagnosis }> {
  const options = { headers: LOCAL, signal };
  const [status, diagnosis] = await Promise.all([
    session.db.request<Status>("/v1/api/cluster", options),
    isAdmin(session) ? session.db.request<Diagnosis>("/v1/api/cluster/doctor", options) : undefined,
  ]);
  if (diagnosis && session.reachesMembers) {
    const asked = status.members.filter((member) => responds(member) && !member.draining);
    diagnosis.findings.push(...(await Promise.all(asked.map(readiness))).flat());
  }
  // A leader keeps its role when it loses the quorum, but it cannot act as one.
  status.leader_id = status.quorum.leader_id;
  for (const member of status.members) {
    if (member.node_id === status.leader_id) member.role = "leader";
    else if (member.role === "leader") member.role = "former leader";
  }
  return { status, diagnosis };
}

const COLUMNS: Column<Member>[] = [
  { title: "Node", cell: (member) => member.node_id },
  {
    title: "Role",
    cell: ({ role, draining }) => (
      <>
        <span class={`badge ${{ leader: "good", unreachable: "bad" }[role] ?? ""}`}>{role}</span>{" "}
        {draining && <span class="badge warn">draining</span>}
      </>
    ),
  },
  { title: "URL", cell: (member) => member.http },
  { title: "Entries behind", kind: "number", cell: ({ lag }) => lag !== null && count(lag) },
];

function adminColumns({ db }: Session, onDone: () => void): Column<Member>[] {
  async function post(path: string, node_id: number, report: string): Promise<string> {
    await db.request(`/v1/api/cluster/${path}`, { body: { node_id }, ...PATIENT });
    return report;
  }
  const actions = ({ node_id: id, role, voter }: Member): VNode => (
    <>
      {voter && role !== "leader" && (
        <Action
          label="Make leader"
          question={`Transfer leadership to node ${id}?`}
          run={() => post("leader", id, `Node ${id} is the leader.`)}
          onDone={onDone}
        >
          <p>Writes wait for a moment. Transactions that stay open for 3 s more are rolled back.</p>
        </Action>
      )}
      <Action
        label="Drain"
        question={`Drain node ${id}?`}
        run={() => post("drain", id, `Node ${id} is drained. Restart it to end the drain.`)}
        onDone={onDone}
      >
        <p>
          It gives up the leadership and reports that it is not ready. Only a restart ends this. If
          another voter is down, writes may stop during that restart.
        </p>
      </Action>
    </>
  );
  return [
    {
      title: "Free disk",
      kind: "number",
      cell: ({ disk_free_bytes: free, disk_full }) => (
        <>
          {disk_full && <span class="badge bad">full</span>} {free !== null && bytes(free)}
        </>
      ),
    },
    { title: "Version", cell: (member) => member.version },
    {
      title: "Connection error",
      cell: ({ connection_error: error }) => error && <span class="text">{error}</span>,
    },
    {
      title: "Actions",
      kind: "actions",
      cell: (of) => responds(of) && !of.draining && actions(of),
    },
  ];
}

function Figure({ title, value, note }: { title: string; value: string; note: string }): VNode {
  return (
    <div class="card">
      <dt>{title}</dt>
      <dd class="figure">{value}</dd>
      <dd class="quiet">{note}</dd>
    </div>
  );
}

function Figures({ status, diagnosis }: { status: Status; diagnosis?: Diagnosis }): VNode {
  const { quorum } = status;
  const [backup, archived] = [diagnosis?.last_backup, status.archived_seconds_ago];
  const archive = archived === undefined ? "" : `; log archived ${duration(archived * 1000)} ago`;
  return (
    <dl class="figures">
      <Figure
        title="Leader"
        value={status.leader_id === null ? "None" : `Node ${status.leader_id}`}
        note={`Term ${status.term}`}
      />
      <Figure
        title="Voters that respond"
        value={`${quorum.responding} of ${quorum.voters}`}
        note={`A write needs ${quorum.needed}`}
      />
      {diagnosis && (
        <Figure
          title="Last backup"
          value={backup ? time(new Date(backup.finished_at)) : "Never"}
          note={backup ? bytes(backup.bytes) + archive : "Run duet backup, or set --backup-to"}
        />
      )}
    </dl>
  );
}

function Findings({ diagnosis }: { diagnosis?: Diagnosis }): VNode {
  if (!diagnosis)
    return <Empty>Log in with the role dba to see problems, disks and backups.</Empty>;
  if (diagnosis.findings.length === 0) {
    return diagnosis.last_backup ? (
      <p class="notice good">The doctor has found no problem.</p>
    ) : (
      <p class="notice warn">No backup was made. The doctor has found no other problem.</p>
    );
  }
  return (
    <ul class="findings" aria-label="Findings">
      {diagnosis.findings.map(({ what, todo }) => (
        <li class="notice warn">
          <p class="text">{what}</p>
          <p class="quiet">{todo}</p>
        </li>
      ))}
    </ul>
  );
}

export function ClusterPage({ session }: { session: Session }): VNode {
  const load = useCallback((signal: AbortSignal) => loadCluster(session, signal), [session]);
  const polled = usePoll(load, 2_000);
  const columns = [...COLUMNS, ...(isAdmin(session) ? adminColumns(session, polled.refresh) : [])];
  return (
    <>
      <h1>Cluster</h1>
      <Progress of={polled} />
      {polled.data && (
        <>
          <Figures {...polled.data} />
          <h2>Members</h2>
          <Table
            label="Members"
            columns={columns}
            rows={polled.data.status.members}
            keyOf={(member) => member.node_id}
          />
          <h2>Doctor</h2>
          <Findings diagnosis={polled.data.diagnosis} />
        </>
      )}
    </>
  );
}
