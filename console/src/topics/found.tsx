// The messages of a user or a key, as the groups with options know them.

import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";

import { count } from "../text";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { search } from "./history";
import { MessageList, type ListProps } from "./list";
import { sum } from "./load";
import { PAGE_MESSAGES, type Filter } from "./read";

/** The largest number of unfinished messages that a search reads without being asked to. */
const BACKLOG_MAX = 20_000;
const FOUND_MAX = 400;

/** Without a topic, it searches all. */
export function Found(props: ListProps & { filter: Filter; topic?: string }): VNode {
  const { session, topics, topic = "" } = props;
  const { user, key } = props.filter;
  const groups = topics.flatMap((each) => (!topic || each.id === topic ? each.groups : []));
  const backlog = sum(groups.map((group) => (group.hasOptions ? group.lag : 0)));
  const [view, setView] = useState({
    limit: PAGE_MESSAGES,
    isBySlowness: false,
    readsPending: backlog <= BACKLOG_MAX,
  });
  const load = useCallback(
    async (signal: AbortSignal) => {
      return { view, messages: await search(session.db, { topic, user, key, ...view }, signal) };
    },
    [session, topic, user, key, view],
  );
  const polled = usePoll(load);
  const { messages } = polled.data ?? {};
  return (
    <>
      <div class="toolbar">
        <label>
          Order
          <select
            onChange={({ currentTarget }) =>
              setView({ ...view, isBySlowness: currentTarget.value === "slowest" })
            }
          >
            <option value="newest">newest first</option>
            <option value="slowest">slowest first</option>
          </select>
        </label>
        <button onClick={() => setView({ ...view })}>Refresh</button>
        {polled.data && polled.data.view !== view && <span class="quiet">Searching…</span>}
      </div>
      {!view.readsPending && !view.isBySlowness && (
        <p class="notice warn">
          Messages that no worker has had yet are missing, because finding them reads a backlog of{" "}
          {count(backlog)}.{" "}
          <button onClick={() => setView({ ...view, readsPending: true })}>
            Search the backlog
          </button>
        </p>
      )}
      <Progress of={polled} />
      {messages?.length === 0 && (
        <Empty>No group with options has such a message, unfinished or in its history.</Empty>
      )}
      {messages && messages.length > 0 && (
        <MessageList session={session} topics={topics} messages={messages} isOfUser={!topic} />
      )}
      {messages?.length === view.limit && (
        <div class="toolbar">
          {view.limit < FOUND_MAX ? (
            <button onClick={() => setView({ ...view, limit: view.limit * 2 })}>Show more</button>
          ) : (
            <span class="quiet">To see more, query system.deliveries on the SQL page.</span>
          )}
        </div>
      )}
    </>
  );
}
