// The jobs that a job has spawned, and their outcomes.

import { RESULT_MAX_BYTES, byteLength } from "./results.js";

/** A job that `spawn` has appended. It is plain JSON. */
export interface Child {
  /** The name of the step that has spawned it, such as `research#2`. */
  readonly name: string;
}

/** The job that has spawned this one. */
export interface Parent {
  topic: string;
  group: string;
  partition: number;
  offset: number;
  /** The name that the child has in that job. */
  name: string;
}

/** The state of a child when a join ended. */
export interface ChildOutcome {
  name: string;
  /** Its group has given a `failed` child up. A `lost` one was removed, as by retention. */
  state: "done" | "failed" | "cancelled" | "lost" | "running";
  result: unknown;
  error: string | null;
}

/** A child has ended without a result. If the handler does not catch this, its job is rejected. */
export class ChildFailed extends Error {
  override name = "ChildFailed";
  /** The name, state and error of the first such child in the list of the join. */
  readonly child: string;
  readonly state: ChildOutcome["state"];
  readonly error: string | null;

  constructor(
    { name, state, error }: ChildOutcome,
    /** The outcomes of all children, in the order of that list. */
    readonly outcomes: ChildOutcome[],
  ) {
    const ending = state === "failed" ? "has failed" : `was ${state}`;
    super(`the child "${name}" ${ending}${error ? `: ${error}` : ""}`);
    [this.child, this.state, this.error] = [name, state, error];
  }
}

/** Returns the names of children. Throws a TypeError for any other value. */
export function namesOf(children: readonly Child[], subject = "join"): string[] {
  const names = Array.isArray(children) && Array.from(children, (it?: Child) => it?.name);
  if (names && names.every((name) => typeof name === "string")) return names;
  throw new TypeError(`${subject} needs an array of children; await each job.spawn first`);
}

/** Returns the results of these children in the record of a join, or throws ChildFailed. */
export function resultsOf(names: string[], join: { name: string; result: unknown }): unknown[] {
  // The run that has stored the join may have listed them in another order.
  const stored = new Map((join.result as ChildOutcome[]).map((each) => [each.name, each]));
  const listed = new Set(names);
  const differing = [...listed, ...stored.keys()].find((it) => listed.has(it) !== stored.has(it));
  if (differing !== undefined) {
    throw new Error(
      `"${join.name}" differs from that of an earlier run in the child "${differing}"; ` +
        "choose the children inside a step",
    );
  }
  const outcomes = names.map((name) => stored.get(name) as ChildOutcome);
  const bad = outcomes.find(({ state }) => state !== "done" && state !== "running");
  if (bad) throw new ChildFailed(bad, outcomes);
  return outcomes.map(({ result }) => result);
}

/** Returns the JSON of a payload or a result. Throws a RangeError if it is too large. */
export function checkedSize(json: string, subject: string): string {
  const bytes = byteLength(json);
  if (bytes <= RESULT_MAX_BYTES) return json;
  throw new RangeError(
    `${subject} has ${bytes} bytes, but the limit is ${RESULT_MAX_BYTES}; ` +
      "store the value in a table, and pass its key",
  );
}
