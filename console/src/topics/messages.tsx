// The messages of a topic, page by page or by a search.

import type { VNode } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";

import { change, isService } from "../session";
import { count } from "../text";
import { Action } from "../ui/action";
import { fields } from "../ui/form";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Found } from "./found";
import type { TopicProps } from "./groups";
import { MessageList } from "./list";
import { size, sum } from "./load";
import { PAGE_MESSAGES, Reader, type Filter } from "./read";

export function Messages(props: TopicProps): VNode {
  const { session, topic, onChange } = props;
  const [partition, setPartition] = useState("");
  const [filter, setFilter] = useState<Filter>();
  const [readsTopic, setReadsTopic] = useState(false);
  const hasQueues = topic.groups.some((group) => group.hasOptions);
  const usesHistory = filter && hasQueues && isService(session) && !readsTopic;
  const view = JSON.stringify([partition, filter]);

  function search(event: SubmitEvent): void {
    const { user = "", key = "" } = fields(event);
    setFilter(user || key ? { user, key } : undefined);
    setReadsTopic(false);
  }

  return (
    <section>
      <div class="heading">
        <h2>{topic.hasDeadLetters ? "Dead letters" : "Messages"}</h2>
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
      <form class="toolbar" role="search" onSubmit={search} onReset={() => setFilter(undefined)}>
        <label>
          User <input name="user" placeholder="exact name" autocomplete="off" />
        </label>
        <label>
          Key <input name="key" placeholder="exact key" autocomplete="off" />
        </label>
        <button>Search</button>
        {filter && <button type="reset">Clear</button>}
      </form>
      {usesHistory ? (
        <>
          <Found
            key={view}
            session={session}
            topics={props.topics}
            topic={topic.id}
            filter={filter}
          />
          <p class="quiet">
            {!filter.user && "Without a user, a search reads the topic's whole history. "}
            For messages that are older than the history,{" "}
            <button class="link" onClick={() => setReadsTopic(true)}>
              search the topic itself
            </button>
            .
          </p>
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
