// What the jobs of a chat say about one of its questions.

import type { JobStatus } from "../client.js";

/**
 * Beside the states of a job: `behind` if it is queued behind a healthy one, `gone` if the question
 * has no job, and `unknown` if the cluster refuses to show jobs.
 */
export type Standing = JobStatus["state"] | "behind" | "gone" | "unknown";

/** Users cannot see the error of a job, so a chat shows these. */
export const JOB_FAILED = "the agent has failed";
export const JOB_GONE = "the job has ended without an answer; ask again";
export const RESPONSE_UNREACHED = "the request is still open; you may lack the right to decide it";
export const RESPONSE_LATE = "the request takes no response now; it may already have one";

/** Returns true if a job holds up the later ones of its key. */
export function hasTurn({ state }: JobStatus): boolean {
  return state === "running" || state === "waiting";
}

/** Returns the questions of the jobs that have not failed. A job without a row has none. */
export function questionsOf(jobs: JobStatus[] = []): (string | undefined)[] {
  const open = jobs.filter(({ state }) => state !== "failed");
  return open.map(({ rowKey }) =>
    rowKey?.id === undefined ? undefined : (rowKey.id as string).toString(),
  );
}

/** Any group may be the one that answers, so the most active job of the question counts. */
export function standingOf(jobs: JobStatus[] | undefined, question: string): Standing {
  if (!jobs) return "unknown";
  const own = jobs.filter(({ rowKey }) => rowKey && String(rowKey.id) === String(question));
  const has = (state: Standing): boolean => own.some((job) => job.state === state);
  const state = (["running", "waiting", "queued", "failed"] as const).find(has);
  if (state === "queued") {
    const active = jobs.filter(hasTurn);
    return active.some(({ group }) => own.some((job) => job.group === group)) ? "behind" : state;
  }
  // A job without a row may be that of the question.
  const isUnclear = jobs.some((job) => job.rowKey?.id === undefined && job.state !== "failed");
  return state ?? (isUnclear ? "unknown" : "gone");
}

/**
 * Returns those of the questions whose jobs a cancel has reached, from its `count` and the jobs
 * `before` and `after` it. A user may see jobs without the right to cancel them, or the reverse.
 */
export function cancelledOf(
  questions: string[],
  count: number,
  before: JobStatus[] = [],
  after: JobStatus[] = [],
): string[] {
  const seen = before.filter(({ state }) => state !== "failed");
  // A policy has admitted the user, and so to all jobs of the key.
  if (count > seen.length) return questions;
  const place = ({ group, partition, offset }: JobStatus): string =>
    JSON.stringify([group, partition, offset]);
  const left = new Map(after.map((job) => [place(job), job.state]));
  const ended = seen.filter((job) => !left.has(place(job)));
  // A cancelled job is listed until its worker ends it.
  const running = seen.filter((job) => left.get(place(job)) === "running");
  const reached = count > ended.length ? [...ended, ...running] : ended;
  return questions.filter((id) => reached.some(({ rowKey }) => String(rowKey?.id) === String(id)));
}
