// A table of messages with their states. Dead letters can be returned to their group.

import type { VNode } from "preact";
import { useCallback, useMemo } from "preact/hooks";

import { change, isService, type Session } from "../session";
import { address, duration, time } from "../text";
import { Action } from "../ui/action";
import { usePoll } from "../ui/poll";
import { Progress } from "../ui/states";
import { Long, Table, type Column } from "../ui/table";
import { historyOf, idOf, letterOf, loadRecords, type History, type Records } from "./history";
import { link, messageLink, queuesOf, type Place, type Topic } from "./load";
import { author, decoded, indented, type Message } from "./read";
import { Badge, Badges, endOf } from "./state";

export interface ListProps {
  session: Session;
  topics: Topic[];
}

function Payload({ payload }: { payload: string }): VNode {
  const whole = useMemo(() => indented(decoded(payload)), [payload]);
  const line = useMemo(() => whole.replace(/\n */g, " "), [whole]);
  return (
    <code>
      <Long text={line} whole={whole} />
    </code>
  );
}

export function UserLink({ name }: { name: string }): VNode | null {
  if (name === "") return null;
  return (
    <a class="text" href={address("users", name)}>
      {name}
    </a>
  );
}

export function Origin({ dead_letter: letter }: Message): VNode | null {
  if (!letter) return null;
  return (
    <>
      <div class="bad">
        <Long text={letter.error ?? "The worker gave no reason."} />
      </div>
      <div class="quiet">
        <span class="text">{letter.group_id}</span> on{" "}
        <a href={link(letter.topic_id)}>{letter.topic_id}</a>, attempt {letter.deliveries}.{" "}
        <a href={messageLink(letter)}>Timeline of the original</a>
      </div>
    </>
  );
}

/** Returns one dead letter to its group. */
export function redrive({ session, topics }: ListProps, letter: Place): Promise<string> {
  const topic = topics.find((each) => each.id === letter.topic_id);
  if (!topic) return Promise.reject(new Error(`The topic ${letter.topic_id} does not exist.`));
  const { partition_id, offset } = letter;
  return change(session, `REDRIVE ${topic.sqlName} PARTITION ${partition_id} OFFSETS (${offset})`);
}

/** The letters that were redriven from this tab, for groups that keep no history. */
const redriven = new Set<string>();

export function Redrive(
  props: ListProps & { message: Message; records?: Records; onDone: () => void },
): VNode | null {
  const { message, records } = props;
  // A topic that is created again begins with the same offsets.
  const key = `${idOf(message)} ${message.timestamp_ms}`;
  const letters = records?.deliveries.filter((each) => each.redriven_at).map(letterOf) ?? [];
  if (redriven.has(key) || letters.some((letter) => letter && idOf(letter) === idOf(message))) {
    return <Badge state="redriven" />;
  }
  if (!isService(props.session)) return null;
  async function run(): Promise<string> {
    const report = await redrive(props, message);
    redriven.add(key);
    return report;
  }
  return <Action label="Redrive" run={run} onDone={props.onDone} />;
}

function stateColumns(topics: Topic[], only?: string, records?: Records): Column<Message>[] {
  const all = (message: Message): [string, History][] =>
    records?.ids.has(idOf(message))
      ? queuesOf(topics, message, only).map(({ name }) => [name, historyOf(records, message, name)])
      : [];
  function states(message: Message): VNode[] {
    return all(message).map(([group, history], _, { length }) => {
      const attempt = history.deliveries.at(-1)?.attempt ?? 0;
      return (
        <div class="state">
          {length > 1 && <span class="text">{group}</span>} <Badges history={history} />{" "}
          {attempt > 1 && <span class="quiet">attempt {String(attempt)}</span>}
        </div>
      );
    });
  }
  function total(message: Message): string | false {
    const ends = all(message).flatMap(([, of]) => endOf(of, records?.loadedAt ?? 0) ?? []);
    return ends.length > 0 && duration(Math.max(Math.max(...ends) - message.timestamp_ms, 0));
  }
  return [
    { title: "State", cell: states },
    { title: "Total time", kind: "number", cell: total },
  ];
}

interface Props extends ListProps {
  messages: Message[];
  /** Shows the states in this group only. */
  group?: string;
  /** True if the messages have one user, and can be of several topics. */
  isOfUser?: boolean;
}

export function MessageList(props: Props): VNode {
  const { session, topics, messages, isOfUser } = props;
  const hasStates = isService(session) && messages.some((of) => queuesOf(topics, of).length > 0);
  const load = useCallback(
    (signal: AbortSignal) => {
      const originals = messages.flatMap((message) => message.dead_letter ?? []);
      const places = isService(session) ? [...(hasStates ? messages : []), ...originals] : [];
      return loadRecords(session.db, places, 1, signal);
    },
    [session, messages, hasStates],
  );
  const records = usePoll(load, 2_000);
  const hasLetters = messages.some((message) => message.dead_letter);
  const columns: (Column<Message> | false | undefined)[] = [
    {
      title: "Message",
      cell: (message) => (
        <a href={messageLink(message)}>
          {isOfUser && `${message.topic_id} `}
          {message.partition_id}:{message.offset}
        </a>
      ),
    },
    { title: "Time", cell: (message) => <time>{time(message.timestamp_ms)}</time> },
    ...(hasStates ? stateColumns(topics, props.group, records.data) : []),
    hasLetters && { title: "Error", kind: "wide", cell: (message) => <Origin {...message} /> },
    !hasLetters && { title: "Change", cell: (message) => message.op },
    !isOfUser && {
      title: "User",
      kind: "narrow",
      cell: (message) => <UserLink name={author(message)} />,
    },
    { title: "Key", kind: "narrow", cell: ({ key }) => key && <Long text={key} /> },
    {
      title: "Payload",
      kind: "wide",
      cell: ({ payload }) =>
        payload === undefined ? <span class="quiet">removed</span> : <Payload payload={payload} />,
    },
    hasLetters && {
      title: "Actions",
      kind: "actions",
      cell: (message) =>
        message.dead_letter && (
          <Redrive {...props} message={message} records={records.data} onDone={records.refresh} />
        ),
    },
  ];
  return (
    <>
      {records.error !== undefined && <Progress of={records} />}
      <Table label="Messages" columns={columns.filter((of) => !!of)} rows={messages} keyOf={idOf} />
    </>
  );
}
