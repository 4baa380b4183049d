// The state of a message in a group. Each has a word and a sign, so that colour only adds to them.

import type { VNode } from "preact";

import type { History } from "./history";
import { hasUnlistedSteps, isFailedTool, notesOf } from "./notes";

const STATES = {
  queued: ["○", "", "It waits for a worker."],
  blocked: ["‖", "", "It waits for an earlier message with its key."],
  running: ["▸", "busy", "A worker has it."],
  retrying: ["↻", "warn", "An attempt has failed, and another follows."],
  waiting: ["…", "busy", "Its job waits for a signal, or sleeps."],
  cancelling: ["⊘", "warn", "It was cancelled, and its worker has a few seconds to finish."],
  cancelled: ["⊘", "", "A cancel has ended it."],
  done: ["✓", "good", "A worker has acknowledged it."],
  "tool failed": ["✕", "bad", "A tool has failed, and the agent has gone on without its result."],
  "steps unlisted": ["?", "warn", "The history lacks the last steps, so a tool may have failed."],
  "dead letter": ["✕", "bad", "The group has given it up, and moved it to its dead-letter topic."],
  dropped: ["✕", "bad", "The group has given it up, and has no dead-letter topic."],
  redriven: ["↩", "busy", "Its dead letter was returned to the group."],
  failed: ["!", "bad", "The worker has reported a failure."],
  expired: ["!", "bad", "The lease has expired, so the worker has crashed or stalled."],
  released: ["←", "", "The lease has ended without a failure, and the attempt does not count."],
  removed: ["–", "", "Retention or a reset has taken it from the group before it was done."],
  passed: ["»", "", "The group's position is past it, and the history has no record of it."],
  "no record": ["?", "", "The group has not indexed it yet, or has finished it without a record."],
} as const;

export type State = keyof typeof STATES;

export const meaning = (state: State): string => STATES[state][2];
export const tone = (state: State): string => STATES[state][1];

/** Returns the state for a name of the system tables. A later release may have further ones. */
export function named(name: string): State {
  const state = name.replace("_", " ");
  return state in STATES ? (state as State) : "no record";
}

export function stateOf({ pending, deliveries, isPassed }: History): State {
  if (pending?.state === "ready") return pending.attempts > 0 ? "retrying" : "queued";
  if (pending?.state === "delayed") return "retrying";
  if (pending?.state === "cancelled") return "cancelling";
  if (pending) return named(pending.state);
  const last = deliveries.at(-1);
  if (!last) return isPassed ? "passed" : "no record";
  if (last.redriven_at) return "redriven";
  const state = named(last.outcome ?? "running");
  return ["failed", "expired", "waiting", "released"].includes(state) ? "removed" : state;
}

/** Returns the time at which the group was done with a message, or `now` while it is not. */
export function endOf({ pending, deliveries }: History, now: number): number | undefined {
  const last = deliveries.at(-1);
  return pending || last?.ended_at === null ? now : last?.ended_at?.getTime();
}

export function Badge({ state }: { state: State }): VNode {
  return (
    <span class={`badge ${tone(state)}`} title={meaning(state)}>
      <span aria-hidden="true">{STATES[state][0]}</span> {state}
    </span>
  );
}

export function Badges({ history }: { history: History }): VNode {
  const state = stateOf(history);
  const isRedriven = history.deliveries.some((delivery) => delivery.redriven_at);
  return (
    <>
      <Badge state={state} /> {isRedriven && state !== "redriven" && <Badge state="redriven" />}{" "}
      {notesOf(history).some(isFailedTool) && <Badge state="tool failed" />}{" "}
      {hasUnlistedSteps(history) && <Badge state="steps unlisted" />}
    </>
  );
}
