// The list of topics, and the page of one.

import type { VNode } from "preact";
import { useCallback } from "preact/hooks";

import { isService, type PageProps } from "../session";
import { count } from "../text";
import { Chart } from "../ui/chart";
import { usePoll } from "../ui/poll";
import { Empty, Progress } from "../ui/states";
import { Table, type Column } from "../ui/table";
import { DeadLetters, Groups, type TopicProps } from "./groups";
import { link, loadTopics, size, sum, type Source, type Topic } from "./load";
import { Messages } from "./messages";
import { Timeline } from "./timeline";

const COLUMNS: Column<Topic>[] = [
  {
    title: "Topic",
    cell: ({ id, hasDeadLetters }) => (
      <>
        <a href={link(id)}>{id}</a> {hasDeadLetters && <span class="badge">dead-letter topic</span>}
      </>
    ),
  },
  {
    title: "Sources",
    cell: ({ sources }) => [...new Set(sources.map((source) => source.table_id))].join(", "),
  },
  { title: "Messages", kind: "number", cell: ({ partitions }) => count(size(partitions)) },
  { title: "Per second", kind: "number", cell: ({ history }) => count(history.at(-1)?.rate ?? 0) },
  {
    title: "Groups",
    kind: "number",
    cell: ({ groups }) => (
      <>
        {groups.some((group) => group.isPaused) && (
          <span class="badge warn">{groups.filter((group) => group.isPaused).length} paused</span>
        )}{" "}
        {groups.length}
      </>
    ),
  },
  {
    title: "Largest lag",
    kind: "number",
    cell: ({ groups }) => count(Math.max(0, ...groups.map((group) => group.lag))),
  },
  {
    title: "Given up",
    kind: "number",
    cell: ({ id, groups }) => {
      const failed = groups.filter((group) => group.deadLettered > 0);
      const targets = new Set(failed.map((group) => group.deadTopic));
      const [target] = targets.size === 1 ? targets : [id];
      const dropped = sum(groups.map((group) => group.dropped));
      const deadLettered = sum(failed.map((group) => group.deadLettered));
      return <DeadLetters deadLettered={deadLettered} dropped={dropped} deadTopic={target} />;
    },
  },
];

const SOURCES: Column<Source>[] = [
  { title: "Table", cell: (source) => source.table_id },
  { title: "On", cell: (source) => source.op.toUpperCase() },
  { title: "Where", cell: (source) => <code>{source.filter_expr}</code> },
  { title: "Key", cell: (source) => <code>{source.key_expr}</code> },
  { title: "Deliver at", cell: (source) => <code>{source.deliver_at_expr}</code> },
  { title: "Payload", cell: (source) => source.payload_mode },
];

export function TopicsPage({ session, id, rest }: PageProps): VNode {
  const { db } = session;
  const load = useCallback((signal: AbortSignal) => loadTopics(db, signal), [db]);
  const polled = usePoll(load, 2_000);
  const topic = polled.data?.find((each) => each.id === id);
  const props = topic && { session, topics: polled.data ?? [], topic, onChange: polled.refresh };
  const [, partition, offset] = /^(\d{1,4})\/(\d{1,15})$/.exec(rest.join("/")) ?? [];
  const group = rest[0] === "groups" ? rest[1] : undefined;
  const part = offset ? `message ${partition}:${offset}` : group && `group ${group}`;
  return (
    <>
      {id !== undefined && part ? (
        <h1>
          <a href={link(id)}>{id}</a> <span class="text">{part}</span>
        </h1>
      ) : (
        <h1>{id ?? "Topics"}</h1>
      )}
      <Progress of={polled} />
      {polled.data && id === undefined && <List topics={polled.data} />}
      {polled.data && id !== undefined && !topic && (
        <Empty>
          This topic does not exist, or you may not consume it.{" "}
          <a href="#/topics">See all topics.</a>
        </Empty>
      )}
      {props && !part && <Details key={id} {...props} />}
      {props && group && <Jobs key={[id, group].join()} {...props} group={group} />}
      {props && offset && (
        <Timeline
          key={[id, ...rest].join()}
          {...props}
          partition_id={Number(partition)}
          offset={Number(offset)}
        />
      )}
    </>
  );
}

function List({ topics }: { topics: Topic[] }): VNode {
  if (topics.length > 0) {
    return <Table label="Topics" columns={COLUMNS} rows={topics} keyOf={(topic) => topic.id} />;
  }
  return (
    <Empty>
      <p>
        There is no topic that you may consume. Ask for <code>GRANT CONSUME</code>, or create one
        with <a href="#/sql">SQL</a>:
      </p>
      <pre>
        {"CREATE TOPIC app.events;\nALTER TOPIC app.events ADD SOURCE app.orders ON INSERT;"}
      </pre>
    </Empty>
  );
}

function Jobs(props: TopicProps & { group: string }): VNode {
  const { session, topic } = props;
  const groups = topic.groups.filter((each) => each.name === props.group && each.hasOptions);
  if (!isService(session)) return <Empty>Log in with the role service to see the jobs.</Empty>;
  if (groups.length === 0) return <Empty>This topic has no such group with options.</Empty>;
  return (
    <>
      <Groups {...props} topic={{ ...topic, groups }} />
      <Messages {...props} />
    </>
  );
}

function Details(props: TopicProps): VNode {
  const { history, groups, sources, hasDeadLetters, sqlName } = props.topic;
  const times = history.map((sample) => sample.seconds);
  const rates = [{ name: "appended", values: history.map((sample) => sample.rate) }];
  const lags = groups.map(({ name }) => {
    return { name, values: history.map((sample) => sample.lags.get(name) ?? null) };
  });
  return (
    <>
      {hasDeadLetters && <Messages {...props} />}
      <div class="charts">
        <Chart title="Messages per second" times={times} lines={rates} />
        {lags.length > 0 && <Chart title="Lag of each group" times={times} lines={lags} />}
      </div>
      <h2>Consumer groups</h2>
      <Groups {...props} />
      <h2>Sources</h2>
      {sources.length > 0 ? (
        <Table label="Sources" columns={SOURCES} rows={sources} keyOf={(_, at) => at} />
      ) : hasDeadLetters ? (
        <Empty>Groups of other topics send their dead letters here.</Empty>
      ) : (
        <Empty>
          No table feeds this topic. Add one with{" "}
          <code>ALTER TOPIC {sqlName} ADD SOURCE … ON INSERT</code>.
        </Empty>
      )}
      {!hasDeadLetters && <Messages {...props} />}
    </>
  );
}
