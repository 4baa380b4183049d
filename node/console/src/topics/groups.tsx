// The consumer groups of a topic, which can be paused and reset.

import type { VNode } from "preact";
import { useState } from "preact/hooks";

import { change, isService, type Session } from "../session";
import { count, duration, literal } from "../text";
import { Action } from "../ui/action";
import { Empty } from "../ui/states";
import { Table, type Column } from "../ui/table";
import { jobsLink, link, type Group, type Topic } from "./load";

export interface TopicProps {
  session: Session;
  topics: Topic[];
  topic: Topic;
  onChange: () => void;
}

export function DeadLetters(props: Pick<Group, "deadLettered" | "dropped" | "deadTopic">): VNode {
  const { deadLettered, dropped, deadTopic } = props;
  const text = `${count(deadLettered)} dead ${deadLettered === 1 ? "letter" : "letters"}`;
  return (
    <>
      {deadLettered + dropped === 0 && "0"}
      {deadLettered > 0 && (
        <a class="bad" href={deadTopic && link(deadTopic)}>
          {text}
        </a>
      )}{" "}
      {dropped > 0 && <span class="bad">{count(dropped)} dropped</span>}
    </>
  );
}

/** Returns the end of a RESET statement for the fields of `ResetFields`. */
function position(form: FormData): string {
  const field = (name: string): string => form.get(name) as string;
  switch (field("to")) {
    case "time":
      return `TO TIMESTAMP ${literal(new Date(field("time")).toISOString())}`;
    case "offset":
      return `PARTITION ${Number(field("partition"))} TO ${Number(field("offset"))}`;
    case "latest":
      return "TO LATEST";
    default:
      return "TO EARLIEST";
  }
}

function ResetFields({ partitions }: { partitions: number }): VNode {
  const [to, setTo] = useState("");
  return (
    <>
      <p>
        The group gets all messages from the new position on, also those that it has handled. It
        skips all earlier ones.
      </p>
      <label>
        Continue with
        <select
          name="to"
          required
          value={to}
          onChange={(event) => setTo(event.currentTarget.value)}
        >
          <option value="">Choose…</option>
          <option value="earliest">the oldest message</option>
          <option value="latest">new messages only</option>
          <option value="time">the messages since a time</option>
          <option value="offset">an offset</option>
        </select>
      </label>
      {to === "time" && (
        <label>
          Time in your zone <input name="time" type="datetime-local" step={1} required />
        </label>
      )}
      {to === "offset" && (
        <>
          <label>
            Partition
            <input
              name="partition"
              type="number"
              min={0}
              max={partitions - 1}
              defaultValue={0}
              required
            />
          </label>
          <label>
            Offset <input name="offset" type="number" min={0} required />
          </label>
        </>
      )}
    </>
  );
}

function Actions({ session, topic, onChange, group }: TopicProps & { group: Group }): VNode {
  const name = `CONSUMER GROUP ${literal(group.name)} ON ${topic.sqlName}`;
  const [label, result] = group.isPaused ? ["Resume", "resumed"] : ["Pause", "paused"];
  async function run(sql: string, result: string): Promise<string> {
    await change(session, sql);
    return `The group ${group.name} was ${result}.`;
  }
  return (
    <>
      <Action label={label} run={() => run(`ALTER ${name} ${label}`, result)} onDone={onChange} />
      <Action
        label="Reset"
        question={`Reset the group ${group.name}?`}
        run={(form) => run(`RESET ${name} ${position(form)}`, "reset")}
        onDone={onChange}
      >
        <ResetFields partitions={topic.partitions.length} />
      </Action>
    </>
  );
}

export function Groups(props: TopicProps): VNode {
  const { groups, sqlName } = props.topic;
  if (groups.length === 0) {
    return (
      <Empty>
        No group consumes this topic. Start a worker, or run{" "}
        <code>CREATE CONSUMER GROUP 'workers' ON {sqlName}</code>.
      </Empty>
    );
  }
  const columns: Column<Group>[] = [
    {
      title: "Group",
      cell: ({ name, isPaused, hasOptions }) => (
        <>
          {hasOptions && isService(props.session) ? (
            <a class="text" href={jobsLink(props.topic.id, name)}>
              {name}
            </a>
          ) : (
            <span class="text">{name}</span>
          )}{" "}
          {isPaused && <span class="badge warn">paused</span>}
        </>
      ),
    },
    { title: "Lag", kind: "number", cell: (group) => count(group.lag) },
    { title: "In flight", kind: "number", cell: (group) => count(group.inFlight) },
    { title: "Oldest waiting", kind: "number", cell: (of) => of.lag > 0 && duration(of.oldestMs) },
    { title: "Redelivered", kind: "number", cell: (group) => count(group.redelivered) },
    { title: "Given up", kind: "number", cell: (group) => <DeadLetters {...group} /> },
  ];
  if (props.session.role !== "user") {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (group) => <Actions {...props} group={group} />,
    });
  }
  return <Table label="Consumer groups" columns={columns} rows={groups} keyOf={(of) => of.name} />;
}
