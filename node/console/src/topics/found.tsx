// The result of a search for jobs, as the groups with options know them.

import type { VNode } from "preact";
import { useCallback, useRef, useState } from "preact/hooks";

import { count } from "../text";
import { setQuery, useQuery } from "../ui/query";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { MessageList, type ListProps } from "./list";
import { sum } from "./load";
import type { Filter } from "./read";
import { search, SEARCHED_STATES, type SearchedState } from "./search";

/** The largest number of unfinished messages that a search reads without being asked to. */
const BACKLOG_MAX = 20_000;

interface Props extends ListProps {
  filter: Filter;
  /** Without a topic or a group, it searches all. */
  topic?: string;
  group?: string;
  state?: SearchedState;
}

export function Found(props: Props): VNode {
  const { session, topics, topic = "", group = "", state } = props;
  const { user, key } = props.filter;
  const query = useQuery();
  const [order, from] = [
    query.get("order") === "slowest" ? "slowest" : "",
    query.get("from") ?? "",
  ];
  const groups = topics.flatMap((each) => (!topic || each.id === topic ? each.groups : []));
  const searched = groups.filter((each) => each.hasOptions && (!group || each.name === group));
  const backlog = sum(searched.map((each) => each.lag));
  const isFinished = state !== undefined && !("pending" in SEARCHED_STATES[state]);
  const [isCheap] = useState(backlog <= BACKLOG_MAX || !(user || key) || isFinished);
  const readsPending = isCheap || query.has("backlog");
  const [round, setRound] = useState(0);
  const view = JSON.stringify([order, from, readsPending, round]);
  // The numbers of the topics change all the time, which must not repeat the search.
  const [initialTopics] = useState(topics);
  const load = useCallback(
    async (signal: AbortSignal) => {
      const position = /^\d{1,15}(\.\d{1,15})*$/.test(from) ? from.split(".").map(Number) : [];
      const how = { isBySlowness: order !== "", readsPending, from: position };
      const wanted = { topic, group, state, user, key, ...how };
      return { view, ...(await search(session.db, initialTopics, wanted, signal)) };
    },
    [session, initialTopics, topic, group, state, user, key, order, from, readsPending, view],
  );
  const polled = usePoll(load);
  const { messages, next } = polled.data ?? {};
  const isOutdated = polled.data !== undefined && polled.data.view !== view;
  // A position leads only forwards, so this has the page before each one that the tab has seen.
  const previous = useRef(new Map<string, string>());

  function goOn(position: string): void {
    previous.current.set(position, from);
    setQuery({ from: position });
  }

  return (
    <>
      <div class="toolbar">
        <label>
          Order
          <select
            value={order}
            onChange={({ currentTarget }) => setQuery({ order: currentTarget.value, from: "" })}
          >
            <option value="">newest first</option>
            <option value="slowest">slowest first</option>
          </select>
        </label>
        <button disabled={!from} onClick={() => setQuery({ from: "" })}>
          First
        </button>
        <button
          disabled={!previous.current.has(from)}
          onClick={() => setQuery({ from: previous.current.get(from) ?? "" })}
        >
          Previous
        </button>
        <button disabled={!next || isOutdated} onClick={() => goOn(next?.join(".") ?? "")}>
          Next
        </button>
        <button onClick={() => setRound(round + 1)}>Refresh</button>
        {isOutdated && <span class="quiet">Searching…</span>}
      </div>
      {!readsPending && !order && (
        <p class="notice warn">
          Messages that no worker has had yet are missing, because finding them reads a backlog of{" "}
          {count(backlog)}.{" "}
          <button onClick={() => setQuery({ backlog: "yes", from: "" })}>Search the backlog</button>
        </p>
      )}
      <Progress of={polled} />
      {messages?.length === 0 && (
        <Empty>No group with options has such a message, unfinished or in its history.</Empty>
      )}
      {messages && messages.length > 0 && (
        <MessageList
          session={session}
          topics={topics}
          messages={messages}
          group={group}
          isOfUser={!topic}
        />
      )}
    </>
  );
}
