// The history of a message in a group as a list of events, with bars that show where time went.

import type { ComponentChildren, VNode } from "preact";

import { duration, time } from "../text";
import { Long } from "../ui/table";
import { letterOf, type Delivery, type History, type Pending } from "./history";
import { messageLink } from "./load";
import { isFailedTool, notesOf } from "./notes";
import { Badge, meaning, named, tone, type State } from "./state";
import { Bar, Steps, type Scale } from "./steps";

interface Event {
  title: string;
  from: number;
  /** Missing for an event without a duration. */
  to?: number;
  state?: State;
  details?: ComponentChildren;
  /** The attempt that this event is. */
  delivery?: Delivery;
}

function Attempt(delivery: Delivery): VNode {
  const { worker, error, outcome } = delivery;
  const letter = letterOf(delivery);
  return (
    <>
      {worker !== null && (
        <div class="quiet">
          Worker <span class="text">{worker}</span>
        </div>
      )}
      {error !== null && (
        <div class="bad">
          <Long text={error} />
        </div>
      )}
      {outcome === "expired" && <div class="quiet">{meaning(outcome)}</div>}
      {letter && (
        <a href={messageLink(letter)}>
          Dead letter {letter.partition_id}:{letter.offset} in {letter.topic_id}
        </a>
      )}
    </>
  );
}

/** Returns the name of the time between an attempt and the return of its message to the queue. */
function pauseAfter({ outcome }: Delivery): string {
  return (
    { waiting: "Wait or sleep", failed: "Backoff", expired: "Backoff" }[outcome ?? ""] ?? "Delay"
  );
}

/** Returns the time since the last attempt, of a message that no worker has. */
function current(pending: Pending, last: Delivery | undefined, from: number, to: number): Event {
  const { state, available_at } = pending;
  const end = available_at ? `Ends at ${time(available_at)}` : "Has no deadline";
  if (state === "waiting") return { title: "Wait or sleep", from, to, details: end };
  if (state === "delayed")
    return { title: last ? pauseAfter(last) : "Delay", from, to, details: end };
  const title = last && !last.redriven_at ? `${pauseAfter(last)}, then queued` : "Queued";
  return { title, from, to, details: state === "blocked" && meaning(state) };
}

function eventsOf({ deliveries, pending }: History, appended: number, now: number): Event[] {
  const events: Event[] = [];
  let [last, at] = [undefined as Delivery | undefined, appended];
  for (const delivery of deliveries) {
    const { queued_at, leased_at, ended_at, redriven_at, attempt, outcome } = delivery;
    const [queued, ended] = [queued_at.getTime(), ended_at?.getTime() ?? now];
    const began = leased_at?.getTime() ?? ended;
    // A cancel can end a backoff or a wait, after which the message was not queued again.
    const isCutShort = !leased_at && last && !last.redriven_at && (queued <= at || queued >= ended);
    if (last && isCutShort) events.push({ title: pauseAfter(last), from: at, to: ended });
    else {
      if (queued > at) {
        const title = last ? pauseAfter(last) : "Not in the history";
        events.push({ title, from: at, to: queued });
      }
      events.push({ title: "Queued", from: queued, to: began });
    }
    const state = named(outcome ?? "running");
    events.push(
      leased_at
        ? {
            title: `Attempt ${attempt}`,
            from: began,
            to: ended,
            state,
            details: <Attempt {...delivery} />,
            delivery,
          }
        : { title: "Cancel", from: ended, state },
    );
    [last, at] = [delivery, redriven_at?.getTime() ?? ended];
    if (redriven_at) {
      events.push({ title: "In the dead-letter topic", from: ended, to: at });
      events.push({ title: "Redrive", from: at, state: "redriven" });
    }
  }
  if (pending && !["running", "cancelled"].includes(pending.state) && last?.ended_at !== null) {
    events.push(current(pending, last, at, now));
  }
  return events;
}

/** An attempt with a failed step is not green, even if it is done. */
function toneOf({ state, delivery }: Pick<Event, "state" | "delivery">): string {
  const hasError = delivery && notesOf({ deliveries: [delivery] }).some((note) => note.error);
  return state === "done" && hasError ? "warn" : state ? tone(state) : "";
}

interface Props {
  group: string;
  history: History;
  /** The time of the message, and that of the history, in ms since 1970. */
  appended: number;
  now: number;
}

export function Events({ group, history, appended, now }: Props): VNode | null {
  const events = eventsOf(history, appended, now);
  if (events.length === 0) return null;
  const scale: Scale = [appended, Math.max(...events.map(({ from, to = from }) => to))];
  return (
    <ol class="timeline" aria-label={`Timeline in ${group}`}>
      {events.map(({ title, from, to, state, details, delivery }) => (
        <li>
          <div>
            <strong>{title}</strong> {state && <Badge state={state} />}{" "}
            {delivery && notesOf({ deliveries: [delivery] }).some(isFailedTool) && (
              <Badge state="tool failed" />
            )}
          </div>
          <span class="number">{to !== undefined && duration(Math.max(to - from, 0))}</span>
          <time class="quiet">{time(from)}</time>
          <Bar scale={scale} from={from} to={to} tone={toneOf({ state, delivery })} />
          {delivery && <Steps delivery={delivery} scale={scale} />}
          {details && <div class="details">{details}</div>}
        </li>
      ))}
    </ol>
  );
}
