// The messages of a topic. Dead letters can be returned to their group.

import type { VNode } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";

import { count, time } from "../text";
import { Action } from "../ui/action";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Long, Table, type Column } from "../ui/table";
import { change, type TopicProps } from "./groups";
import { link, size } from "./load";
import { decoded, indented, PAGE_MESSAGES, Reader, type Message } from "./read";

function Payload({ payload }: { payload: string }): VNode {
  const whole = useMemo(() => indented(decoded(payload)), [payload]);
  const line = useMemo(() => whole.replace(/\n */g, " "), [whole]);
  return (
    <code>
      <Long text={line} whole={whole} />
    </code>
  );
}

function Origin({ dead_letter: letter }: Message): VNode | null {
  if (!letter) return null;
  return (
    <>
      <div class="bad">
        <Long text={letter.error ?? "The worker gave no reason."} />
      </div>
      <div class="quiet">
        {letter.group_id} on <a href={link(letter.topic_id)}>{letter.topic_id}</a>, attempt{" "}
        {letter.deliveries}
      </div>
    </>
  );
}

/** The letters that were redriven from this tab. The server does not list the others. */
const redriven = new Set<string>();

function Redrive({
  session,
  topic,
  onChange,
  message,
}: TopicProps & { message: Message }): VNode | null {
  const { partition_id, offset, timestamp_ms } = message;
  const sql = `REDRIVE ${topic.sqlName} PARTITION ${partition_id} OFFSETS (${offset})`;
  // A topic that is created again begins with the same offsets.
  const key = `${sql} ${timestamp_ms}`;
  if (redriven.has(key)) return <span class="badge good">redriven</span>;
  if (session.role === "user") return null;
  async function run(): Promise<string> {
    const report = await change(session, sql);
    redriven.add(key);
    return report;
  }
  return <Action label="Redrive" run={run} onDone={onChange} />;
}

function columns(props: TopicProps, messages: Message[]): Column<Message>[] {
  const first: Column<Message>[] = [
    { title: "Offset", kind: "number", cell: (message) => message.offset },
    { title: "Time", cell: (message) => <time>{time(message.timestamp_ms)}</time> },
    { title: "Change", cell: (message) => message.op },
    { title: "User", cell: (message) => <Long text={message.user ?? ""} /> },
    { title: "Key", cell: (message) => <Long text={message.key ?? ""} /> },
  ];
  const payload: Column<Message> = {
    title: "Payload",
    kind: "wide",
    cell: (message) => <Payload payload={message.payload} />,
  };
  if (!messages.some((message) => message.dead_letter)) return [...first, payload];
  return [
    ...first,
    { title: "Error", kind: "wide", cell: (message) => <Origin {...message} /> },
    payload,
    {
      title: "Actions",
      kind: "actions",
      cell: (message) => message.dead_letter && <Redrive {...props} message={message} />,
    },
  ];
}

export function Messages(props: TopicProps): VNode {
  const { session, topic, onChange } = props;
  const [chosen, choose] = useState<number>();
  const [first, setFirst] = useState<number>();
  const filled = topic.partitions.findIndex((range) => range.next > range.earliest);
  if (first === undefined && filled >= 0) setFirst(filled);
  const partition = chosen ?? first ?? 0;
  return (
    <section>
      <div class="heading">
        <h2>{topic.hasDeadLetters ? "Dead letters" : "Messages"}</h2>
        {topic.partitions.length > 1 && (
          <label>
            Partition
            <select
              value={partition}
              onChange={(event) => choose(Number(event.currentTarget.value))}
            >
              {topic.partitions.map((range, at) => (
                <option value={at}>
                  {at} (messages: {count(size([range]))})
                </option>
              ))}
            </select>
          </label>
        )}
        {topic.hasDeadLetters && filled >= 0 && session.role !== "user" && (
          <Action
            label="Redrive all"
            question={`Redrive all dead letters of ${topic.id}?`}
            run={() => change(session, `REDRIVE ${topic.sqlName}`)}
            onDone={onChange}
          >
            <p>
              In every partition, each returns to the group that failed, unless it was redriven
              before.
            </p>
          </Action>
        )}
      </div>
      {topic.hasDeadLetters && (
        <p class="quiet">A dead letter can be redriven once, and stays in this list afterwards.</p>
      )}
      <Pages key={chosen} {...props} partition={partition} />
    </section>
  );
}

function Pages(props: TopicProps & { partition: number }): VNode {
  const { session, topic, partition } = props;
  const { db } = session;
  const [view, setView] = useState({ before: Infinity, isLive: false });
  const reader = useMemo(() => new Reader(db, topic.id, partition), [db, topic.id, partition]);
  const load = useCallback(
    (signal: AbortSignal) =>
      view.isLive ? reader.nextPage(signal) : reader.page(view.before, signal),
    [reader, view],
  );
  const polled = usePoll(load, view.isLive ? 250 : undefined);
  const { from = 0, end = 0, messages = [] } = polled.data ?? {};
  const { earliest = 0, next = 0 } = topic.partitions[partition] ?? {};
  const { refresh } = polled;
  const hasFirstMessages = polled.data !== undefined && from === end && next > end;
  useEffect(() => void (hasFirstMessages && refresh()), [hasFirstMessages, refresh]);
  const show = (before: number): void => setView({ before, isLive: false });
  return (
    <>
      <form
        class="toolbar"
        onSubmit={(event) => {
          event.preventDefault();
          show(Number(new FormData(event.currentTarget).get("offset")) + 1);
        }}
      >
        <label>
          <input
            type="checkbox"
            checked={view.isLive}
            onChange={(event) =>
              setView({ before: end > from ? end : Infinity, isLive: event.currentTarget.checked })
            }
          />
          Live
        </label>
        <button type="button" disabled={end >= next} onClick={() => show(Infinity)}>
          Newest
        </button>
        <button type="button" disabled={end >= next} onClick={() => show(end + PAGE_MESSAGES)}>
          Newer
        </button>
        <button type="button" disabled={from <= earliest} onClick={() => show(from)}>
          Older
        </button>
        <label>
          Go to offset <input name="offset" type="number" min={0} required />
        </label>
        {polled.data && !view.isLive && next > end && (
          <span class="quiet">{count(next - end)} newer</span>
        )}
      </form>
      <Progress of={polled} />
      {messages.length > 0 && (
        <Table
          label="Messages"
          columns={columns(props, messages)}
          rows={messages}
          keyOf={(of) => of.offset}
        />
      )}
      {polled.data && messages.length === 0 && (
        <Empty>
          {from < end
            ? "These offsets have no messages that you may read. Try older ones."
            : "There are no messages. Choose Live to see them arrive."}
        </Empty>
      )}
    </>
  );
}
