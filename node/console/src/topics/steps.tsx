// The steps of an attempt as rows of the timeline, and their sums for a job.

import type { VNode } from "preact";

import { count, duration, time } from "../text";
import type { Delivery, History, Step } from "./history";
import { messageLink, sum, type Place } from "./load";
import { hasUnlistedSteps, isFailedTool, notesOf, parseNote, type Note } from "./notes";

/** The times of the two ends of a timeline, in ms since 1970. */
export type Scale = [from: number, to: number];

const WAIT_STATES: Record<string, string> = {
  waiting: "wait began",
  signalled: "signal sent",
  joined: "join ended",
  timed_out: "time was up",
};

export function Bar(props: { scale: Scale; from: number; to?: number; tone: string }): VNode {
  const { scale, from, to = from, tone } = props;
  const total = Math.max(scale[1] - scale[0], 1);
  const share = (ms: number): string => `${Math.min(Math.max(ms / total, 0), 1) * 100}%`;
  return (
    <div class={`bar ${tone}`} aria-hidden="true">
      <span style={{ width: share(from - scale[0]) }} />
      <span style={{ width: share(to - from) }} />
    </div>
  );
}

/** A link to the timeline of a parent or a child. */
export function Relative(props: Place & { kind: "Parent" | "Child"; group: string }): VNode {
  const { kind, topic_id, group, partition_id, offset } = props;
  return (
    <a class="text" href={messageLink(props)}>
      {kind} {partition_id}:{offset} in {topic_id}, group {group}
    </a>
  );
}

function tokens(notes: Note[], unit = ""): string {
  if (notes.every((note) => (note.in ?? note.out) === undefined)) return "";
  const all = (field: "in" | "out"): string => count(sum(notes.map((note) => note[field] ?? 0)));
  const about = notes.some((note) => note.estimated) ? "about " : "";
  return `${about}${all("in")}${unit} in, ${all("out")} out`;
}

const toolOf = ({ tool }: Note): string => tool || "unknown tool";

/** Returns the kind of a step. Without a note, only the name that agents give it can tell. */
function kindOf({ name, state, child }: Step, note?: Note): string {
  if (note) return note.model === undefined ? "tool" : "model";
  if (state !== "done") return "wait";
  if (child) return "spawn";
  return /^tool:[^/]*$/.test(name) ? "tool" : /^model(#\d+)?$/.test(name) ? "model" : "step";
}

function Row({ step, previous, scale }: { step: Step; previous: number; scale: Scale }): VNode {
  const { name, state, child } = step;
  const [note, end] = [parseNote(step.note), Date.parse(step.at)];
  const kind = kindOf(step, note);
  const ms = kind === "wait" ? undefined : (note?.ms ?? Math.max(end - previous, 0));
  const title = note && (kind === "tool" ? toolOf(note) : note.model);
  const tone = note?.error ? "bad" : note && (kind === "tool" ? "good" : "busy");
  return (
    <li class={note?.error ? "failed" : undefined}>
      <div>
        <span class="kind">{kind}</span> <span class="text title">{title || name}</span>{" "}
        {note?.error && (
          <span class="badge bad">
            <span aria-hidden="true">✕</span> failed
          </span>
        )}
      </div>
      <span class="number">{ms !== undefined && duration(ms)}</span>
      <span class="quiet">
        {kind === "wait" ? <time>{time(end)}</time> : note && tokens([note], " tokens")}
      </span>
      <Bar scale={scale} from={end - (ms ?? 0)} to={end} tone={tone ?? ""} />
      <div class="details quiet">
        {note?.error && (
          <span class="bad text">
            {kind === "model" && isFailedTool(note) && `Call of ${toolOf(note)}: `}
            {note.error}
          </span>
        )}
        {title && <code class="text">{name}</code>}
        {kind === "wait" && <span>{WAIT_STATES[state] ?? state}</span>}
        {!note && step.note && <span class="text">{step.note}</span>}
        {kind === "tool" && !step.note && <span>No note says whether this tool has failed.</span>}
        {child?.topic && <Relative kind="Child" {...child} topic_id={child.topic} />}
      </div>
    </li>
  );
}

export function Steps({ delivery, scale }: { delivery: Delivery; scale: Scale }): VNode | null {
  const { steps, steps_omitted, leased_at } = delivery;
  if (!steps?.length) return null;
  // A signal can be older than the attempt that has got it.
  const ends = [leased_at?.getTime() ?? 0, ...steps.map((step) => Date.parse(step.at))];
  return (
    <ol class="steps" aria-label="Steps">
      {steps.map((step, at) => (
        <Row step={step} previous={Math.max(...ends.slice(0, at + 1))} scale={scale} />
      ))}
      {steps_omitted > 0 && (
        <li class="quiet">and {count(steps_omitted)} more, which the history does not list</li>
      )}
    </ol>
  );
}

/** Shows what an agent has done in all attempts, and names the tools that have failed. */
export function Totals({ history }: { history: History }): VNode | null {
  const notes = notesOf(history);
  if (notes.length === 0) return null;
  const failed = new Set(notes.filter(isFailedTool).map((of) => `${toolOf(of)} (${of.error})`));
  const calls = (of: Note[]): string =>
    of.length === 0 ? "0" : `${of.length} in ${duration(sum(of.map((note) => note.ms ?? 0)))}`;
  const facts = {
    "Model calls": calls(notes.filter((note) => note.model !== undefined)),
    "Tool calls": calls(notes.filter((note) => note.model === undefined)),
    Tokens: tokens(notes),
    "Not counted": hasUnlistedSteps(history) && "steps that the history does not list",
    "Failed tools": failed.size > 0 && <span class="bad text">{[...failed].join(", ")}</span>,
  };
  return (
    <dl class="card facts totals">
      {Object.entries(facts).map(
        ([title, value]) =>
          value && (
            <div>
              <dt>{title}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
