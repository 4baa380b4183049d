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

/** Any group may be the one that answers, so the most active job of the question counts. */
export function standingOf(jobs: JobStatus[] | undefined, question: string): Standing {
  if (!jobs) return "unknown";
  const own = jobs.filter(({ rowKey }) => rowKey && String(rowKey.id) === String(question));
  const has = (state: Standing): boolean => own.some((job) => job.state === state);
  const state = (["running", "waiting", "queued", "failed"] as const).find(has);
  if (state === "queued") {
    const active = jobs.filter((job) => job.state === "running" || job.state === "waiting");
    return active.some(({ group }) => own.some((job) => job.group === group)) ? "behind" : state;
  }
  // A job without a row may be that of the question.
  const isUnclear = jobs.some((job) => job.rowKey?.id === undefined && job.state !== "failed");
  return state ?? (isUnclear ? "unknown" : "gone");
}
