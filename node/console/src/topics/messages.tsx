// The messages of a topic, page by page or by a search.

import type { VNode } from "preact";
import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";

import { change, isService } from "../session";
import { count } from "../text";
import { Action } from "../ui/action";
import { fields } from "../ui/form";
import { usePoll } from "../ui/poll";
import { setQuery, useQuery } from "../ui/query";
import { Empty, Progress } from "../ui/states";
import { Found } from "./found";
import type { TopicProps } from "./groups";
import { MessageList } from "./list";
import { size, sum } from "./load";
import { PAGE_MESSAGES, Reader, type Filter } from "./read";
import { SEARCHED_STATES, type SearchedState } from "./search";

/** A field that begins with the value in the address, and follows its changes. */
function Field(props: Record<"label" | "name" | "placeholder" | "value", string>): VNode {
  const { label, value, ...rest } = props;
  const inputRef = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    if (inputRef.current) inputRef.current.value = value;
  }, [value]);
  return (
    <label>
      {label} <input ref={inputRef} autocomplete="off" {...rest} />
    </label>
  );
}

/** With a group, it shows that group's jobs. */
export function Messages(props: TopicProps & { group?: string }): VNode {
  const { session, topic, group, onChange } = props;
  const query = useQuery();
  const [user, key] = [query.get("user") ?? "", query.get("key") ?? ""];
  const [partition, setPartition] = useState("");
  const filter = useMemo(() => (user || key ? { user, key } : undefined), [user, key]);
  const hasQueues = topic.groups.some((each) => each.hasOptions);
  const hasStates = hasQueues && isService(session);
  const states = hasStates ? (Object.keys(SEARCHED_STATES) as SearchedState[]) : [];
  const state = states.find((each) => each === query.get("state"));
  const usesHistory = group ?? state ?? (filter && hasStates && query.get("in") !== "topic");
  const view = JSON.stringify([partition, user, key, state]);

  function show({ user = "", key = "", state = "" }): void {
    setQuery({ state, user, key, in: "", from: "", backlog: "" });
  }

  return (
    <section>
      <div class="heading">
        <h2>{group ? "Jobs" : topic.hasDeadLetters ? "Dead letters" : "Messages"}</h2>
        {topic.partitions.length > 1 && !usesHistory && (
          <label>
            Partition
            <select value={partition} onChange={(event) => setPartition(event.currentTarget.value)}>
              <option value="">all</option>
              {topic.partitions.map((range, at) => (
                <option value={at}>
                  {at} (messages: {count(size([range]))})
                </option>
              ))}
            </select>
          </label>
        )}
        {topic.hasDeadLetters && size(topic.partitions) > 0 && isService(session) && (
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
      {hasQueues && !isService(session) && (
        <p class="quiet">Log in with the role service to see the states of messages.</p>
      )}
      <form class="toolbar" role="search" onSubmit={(event) => show(fields(event))}>
        {hasStates && (
          <label>
            State
            <select
              name="state"
              value={state ?? ""}
              onChange={({ currentTarget: { form } }) =>
                show(Object.fromEntries(new FormData(form ?? undefined)))
              }
            >
              <option value="">any</option>
              {states.map((each) => (
                <option>{each}</option>
              ))}
            </select>
          </label>
        )}
        <Field label="User" name="user" placeholder="exact name" value={user} />
        <Field label="Key" name="key" placeholder="exact key" value={key} />
        <button>Search</button>
        {(filter ?? state) && (
          <button type="button" onClick={() => show({})}>
            Clear
          </button>
        )}
      </form>
      {usesHistory ? (
        <>
          <Found
            key={view}
            session={session}
            topics={props.topics}
            topic={topic.id}
            group={group}
            state={state}
            filter={{ user, key }}
          />
          {filter && !group && !state && (
            <p class="quiet">
              For messages that are older than the history,{" "}
              <button class="link" onClick={() => setQuery({ in: "topic" })}>
                search the topic itself
              </button>
              .
            </p>
          )}
        </>
      ) : (
        <Pages key={view} {...props} partition={partition} filter={filter} />
      )}
    </section>
  );
}

/** Shows one partition, or all if `partition` is empty. */
function Pages(props: TopicProps & { partition: string; filter?: Filter }): VNode {
  const { session, topics, topic, partition, filter } = props;
  const { length } = topic.partitions;
  const partitions = useMemo(
    () => (partition ? [Number(partition)] : Array.from({ length }, (_, at) => at)),
    [partition, length],
  );
  const reader = useMemo(
    () => new Reader(session.db, topic.id, partitions, filter),
    [session, topic.id, partitions, filter],
  );
  // `trail` has the ends of the pages from which Older has led here.
  const [view, setView] = useState({ before: [] as number[], trail: [] as number[][] });
  const [isLive, setLive] = useState(false);
  const load = useCallback(
    (signal: AbortSignal) => reader.page(isLive ? [] : view.before, signal),
    [reader, view, isLive],
  );
  const polled = usePoll(load, isLive ? 500 : undefined);
  const { from = [], end = [], messages = [], hasOlder } = polled.data ?? {};
  const next = sum(partitions.map((at) => topic.partitions[at]?.next ?? 0));
  const newer = polled.data ? next - sum(end) : 0;
  const { refresh } = polled;
  const isEmpty = polled.data !== undefined && messages.length === 0 && !hasOlder;
  const hasFirstMessages = isEmpty && !filter && view.before.length === 0 && newer > 0;
  useEffect(() => void (hasFirstMessages && refresh()), [hasFirstMessages, refresh]);

  function show(before: number[], trail: number[][] = []): void {
    setView({ before, trail });
    setLive(false);
  }

  const { trail } = view;
  const following = trail.at(-1) ?? (end.length > 1 ? [] : end.map((at) => at + PAGE_MESSAGES));
  return (
    <>
      <form class="toolbar" onSubmit={(event) => show([Number(fields(event).offset) + 1])}>
        <label>
          <input
            type="checkbox"
            checked={isLive}
            onChange={(event) => {
              show(isEmpty ? [] : end);
              setLive(event.currentTarget.checked);
            }}
          />
          Live
        </label>
        <button type="button" disabled={newer <= 0} onClick={() => show([])}>
          Newest
        </button>
        <button
          type="button"
          disabled={newer <= 0}
          onClick={() => show(following, trail.slice(0, -1))}
        >
          Newer
        </button>
        <button type="button" disabled={!hasOlder} onClick={() => show(from, [...trail, end])}>
          Older
        </button>
        {partitions.length === 1 && (
          <label>
            Go to offset <input name="offset" type="number" min={0} required />
          </label>
        )}
        {!isLive && newer > 0 && <span class="quiet">{count(newer)} newer</span>}
        {filter && polled.data && (
          <span class="quiet">
            Searched {count(sum(end) - sum(from))}.{hasOlder && " Older continues the search."}
          </span>
        )}
      </form>
      <Progress of={polled} />
      {messages.length > 0 && <MessageList session={session} topics={topics} messages={messages} />}
      {polled.data && messages.length === 0 && (
        <Empty>
          {filter
            ? "None of these messages matches."
            : hasOlder
              ? "These offsets have no messages that you may read. Try older ones."
              : "There are no messages. Choose Live to see them arrive."}
        </Empty>
      )}
    </>
  );
}
