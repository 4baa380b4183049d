// The page of one message: what each group has done with it, and the buttons to retry or cancel it.

import type { VNode } from "preact";
import { useCallback, useMemo } from "preact/hooks";

import { isService, PATIENT } from "../session";
import { count, duration, time } from "../text";
import { Action } from "../ui/action";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Events } from "./events";
import type { TopicProps } from "./groups";
import {
  historyOf,
  letterOf,
  loadRecords,
  parentOf,
  remains,
  type History,
  type Records,
} from "./history";
import { Origin, Redrive, redrive, UserLink } from "./list";
import { jobsLink, type Group, type Place } from "./load";
import { author, decoded, indented, readOne, type Message } from "./read";
import { RowLink } from "./row";
import { Badges, endOf, meaning, stateOf } from "./state";
import { Relative, Totals } from "./steps";

const SHOWN_ATTEMPTS = 200;

interface Props extends TopicProps {
  message: Message;
  records: Records;
}

function Cancel({ session, topic, message, onChange }: Props): VNode {
  const user = author(message);
  async function run(): Promise<string> {
    const sql = `CANCEL ${topic.sqlName} KEY $1${user && " FOR USER $2"}`;
    const body = { sql, params: user ? [message.key, user] : [message.key] };
    type Response = { results: { rows: [[string]] }[] };
    const { results } = await session.db.request<Response>("/v1/api/sql", { body, ...PATIENT });
    return `Cancelled messages: ${count(Number(results[0]?.rows[0][0]))}.`;
  }
  return (
    <Action
      label="Cancel messages"
      question="Cancel all messages of this key?"
      run={run}
      onDone={onChange}
    >
      <p>
        This ends <strong>all unfinished messages</strong> with the key{" "}
        <code class="text">{message.key}</code>{" "}
        {user ? (
          <>
            of <code class="text">{user}</code>
          </>
        ) : (
          "that have no owner"
        )}
        , in every group of this topic with <code>ordered_by_key</code>.
      </p>
      <p>They and their children are never delivered again. A running job has 10 s to finish.</p>
    </Action>
  );
}

/** Returns the reason why an unfinished message cannot be cancelled, if there is one. */
function obstacle(group: Group, { key }: Message): string | undefined {
  if (!group.isOrdered) return "It cannot be cancelled, because the group lacks ordered_by_key.";
  return key ? undefined : "It cannot be cancelled, because it has no key.";
}

function InGroup(props: Props & { group: Group; history: History }): VNode {
  const { group, history, message, records } = props;
  const { pending, deliveries } = history;
  const [last, end] = [deliveries.at(-1), endOf(history, records.loadedAt)];
  const letter = last && !last.redriven_at && !pending && letterOf(last);
  const parent = parentOf(history);
  const isUnfinished = pending && pending.state !== "cancelled";
  return (
    <section aria-label={`Group ${group.name}`}>
      <div class="heading">
        <h2>
          Group{" "}
          <a class="text" href={jobsLink(message.topic_id, group.name)}>
            {group.name}
          </a>{" "}
          <Badges history={history} />
        </h2>
        {end !== undefined && (
          <span>
            Total time <strong>{duration(Math.max(end - message.timestamp_ms, 0))}</strong>
          </span>
        )}
        {letter && (
          <Action label="Retry" run={() => redrive(props, letter)} onDone={props.onChange} />
        )}
        {isUnfinished && !obstacle(group, message) && <Cancel {...props} />}
      </div>
      <p class="quiet">
        {meaning(stateOf(history))} {pending && group.isPaused && "The group is paused. "}
        {isUnfinished &&
          (parent ? "A cancel of its unfinished parent ends it too." : obstacle(group, message))}
        {deliveries.length >= SHOWN_ATTEMPTS && ` These are its last ${SHOWN_ATTEMPTS} attempts.`}
      </p>
      {parent && (
        <p>
          <Relative kind="Parent" {...parent} />
        </p>
      )}
      {!last && pending?.error && <p class="bad text">{pending.error}</p>}
      <Totals history={history} />
      <Events
        group={group.name}
        history={history}
        appended={message.timestamp_ms}
        now={records.loadedAt}
      />
    </section>
  );
}

function Facts(props: Props): VNode {
  const { message, records } = props;
  const { key, op, timestamp_ms } = message;
  const traceparent = message.traceparent ?? records.deliveries.at(-1)?.traceparent;
  const facts = {
    Time: <time>{time(timestamp_ms)}</time>,
    User: author(message) && <UserLink name={author(message)} />,
    Key: key && <span class="text">{key}</span>,
    Change: op,
    Row: <RowLink {...props} />,
    "Trace id": traceparent && <code class="text">{traceparent.split("-")[1]}</code>,
  };
  return (
    <dl class="card facts">
      {Object.entries(facts).map(([title, value]) => (
        <div>
          <dt>{title}</dt>
          <dd>{value || <span class="quiet">none</span>}</dd>
        </div>
      ))}
    </dl>
  );
}

function Details(props: Props): VNode {
  const { session, topic, message, records } = props;
  const { payload } = message;
  const text = useMemo(() => payload && indented(decoded(payload)), [payload]);
  const queues = topic.groups.filter((group) => group.hasOptions);
  return (
    <>
      <Facts {...props} />
      {message.dead_letter && (
        <section>
          <div class="heading">
            <h2>Dead letter</h2>
            <Redrive {...props} onDone={props.onChange} />
          </div>
          <div class="card">
            <Origin {...message} />
          </div>
        </section>
      )}
      {!isService(session) ? (
        <Empty>Log in with the role service to see the attempts at this message.</Empty>
      ) : (
        queues.map((group) => (
          <InGroup
            key={group.name}
            {...props}
            group={group}
            history={historyOf(records, message, group.name)}
          />
        ))
      )}
      {(queues.length < topic.groups.length || (queues.length === 0 && !message.dead_letter)) && (
        <p class="quiet">Only groups with options keep a history, and can cancel a message.</p>
      )}
      <h2>Payload</h2>
      {text === undefined ? (
        <Empty>The message is no longer in its topic.</Empty>
      ) : (
        <pre class="card text">{text}</pre>
      )}
    </>
  );
}

export function Timeline(props: TopicProps & Omit<Place, "topic_id">): VNode {
  const { session, topic, partition_id, offset } = props;
  const place = useMemo(
    () => ({ topic_id: topic.id, partition_id, offset }),
    [topic.id, partition_id, offset],
  );
  const read = useCallback(
    async (signal: AbortSignal) => ({ message: await readOne(session.db, place, signal) }),
    [session, place],
  );
  const stored = usePoll(read);
  const original = stored.data?.message?.dead_letter;
  const load = useCallback(
    (signal: AbortSignal) => {
      const places = isService(session) ? [place, ...(original ? [original] : [])] : [];
      return loadRecords(session.db, places, SHOWN_ATTEMPTS, signal);
    },
    [session, place, original],
  );
  const polled = usePoll(load, 1_000);
  const records = polled.data;
  const known = records?.deliveries[0] ?? records?.pending[0];
  const message = stored.data?.message ?? (known && remains(known));
  return (
    <>
      <Progress of={stored.data ? polled : stored} />
      {stored.data && records && message && (
        <Details {...props} message={message} records={records} onChange={polled.refresh} />
      )}
      {stored.data && records && !message && (
        <Empty>This message does not exist, was removed, or is not one that you may read.</Empty>
      )}
    </>
  );
}
