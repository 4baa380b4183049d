// A user's bytes, and the limits on them and on the user's messages.

import type { VNode } from "preact";
import { useEffect } from "preact/hooks";

import { change } from "../session";
import { address, bytes, count, duration, literal } from "../text";
import { sum } from "../topics/load";
import { Action } from "../ui/action";
import { Empty } from "../ui/states";
import { Table, type Column } from "../ui/table";
import type { Limit, Owned, User, UserProps } from "./load";

const whole = (form: FormData, name: string): bigint => BigInt(Number(form.get(name)));

function Exempt({ user }: { user: User }): VNode | null {
  const role = user.account?.role ?? "user";
  return role === "user" ? null : <p class="quiet">Limits do not bind the role {role}.</p>;
}

export function Storage({ session, user, onChange }: UserProps): VNode {
  const { name, tables, maxBytes, defaultMaxBytes } = user;
  const [limit, isCounted] = [maxBytes ?? defaultMaxBytes, tables.every((of) => of.bytes !== null)];
  const isCounting = limit !== null && !isCounted;
  useEffect(() => {
    const timer = isCounting ? setTimeout(onChange, 2_000) : undefined;
    return () => clearTimeout(timer);
  }, [isCounting, onChange, user]);
  const columns: Column<Owned>[] = [
    {
      title: "Table",
      cell: ({ namespace_id, table_name }) => {
        const id = `${namespace_id}.${table_name}`;
        return <a href={address("tables", id, name)}>{id}</a>;
      },
    },
    {
      title: "Bytes",
      kind: "number",
      cell: (of) => (of.bytes === null ? "not counted" : bytes(Number(of.bytes))),
    },
  ];
  async function alter(how: string): Promise<string> {
    await change(session, `ALTER USER ${literal(name)} ${how}`);
    return "The limit on bytes was changed.";
  }
  return (
    <section aria-label="Bytes">
      <div class="heading">
        <h2>Bytes</h2>
        <Action
          label="Set limit"
          question={`Limit the bytes of ${name}`}
          run={(form) => alter(`SET user_max_bytes = ${whole(form, "bytes")}`)}
          onDone={onChange}
        >
          <p>This replaces the default. Above it, the user's writes that add bytes fail.</p>
          <label>
            Most bytes{" "}
            <input name="bytes" type="number" min={0} defaultValue={String(limit ?? "")} required />
          </label>
        </Action>
        {maxBytes !== null && (
          <Action
            label="Use the default"
            run={() => alter("RESET user_max_bytes")}
            onDone={onChange}
          />
        )}
      </div>
      <p>
        {isCounted && `Stores ${bytes(sum(tables.map((table) => Number(table.bytes))))}. `}
        {limit === null
          ? "There is no limit."
          : `The ${maxBytes === null ? "default" : "user's own"} limit is ${bytes(Number(limit))}.`}
        {!isCounted && " The cluster counts bytes in the background once any limit is set."}
      </p>
      <Exempt user={user} />
      {tables.length > 0 && (
        <Table label="Tables of the user" columns={columns} rows={tables} keyOf={(_, at) => at} />
      )}
    </section>
  );
}

export function MessageLimits({ session, user, topics, onChange }: UserProps): VNode {
  const own = new Set(user.limits.filter((of) => of.user_id !== null).map((of) => of.topic_id));
  const limits = user.limits.filter((limit) => limit.user_id !== null || !own.has(limit.topic_id));
  async function alter(id: string, verb: string, options = ""): Promise<string> {
    const topic = topics.find((each) => each.id === id);
    if (!topic) throw new Error(`The topic ${id} does not exist.`);
    const whose = `FOR USER ${literal(user.name)}`;
    await change(session, `ALTER TOPIC ${topic.sqlName} ${verb} LIMIT ${whose} ${options}`);
    return `The limit on ${id} was changed.`;
  }
  function set(form: FormData): Promise<string> {
    const options = `(messages = ${whole(form, "messages")}, per_seconds = ${whole(form, "seconds")})`;
    return alter(form.get("topic") as string, "SET", options);
  }
  const columns: Column<Limit>[] = [
    {
      title: "Topic",
      cell: ({ topic_id }) => <a href={address("topics", topic_id)}>{topic_id}</a>,
    },
    {
      title: "Limit",
      cell: (of) => `${count(of.messages)} in ${duration(Number(of.per_seconds) * 1000)}`,
    },
    { title: "Set for", cell: (limit) => (limit.user_id === null ? "every user" : "this user") },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ topic_id, user_id }) =>
        user_id !== null && (
          <Action label="Remove" run={() => alter(topic_id, "DROP")} onDone={onChange} />
        ),
    },
  ];
  return (
    <section aria-label="Limits on messages">
      <div class="heading">
        <h2>Limits on messages</h2>
        {topics.length > 0 && (
          <Action
            label="Set limit"
            question={`Limit the messages of ${user.name}`}
            run={set}
            onDone={onChange}
          >
            <p>This replaces the topic's limit for every user, and an earlier one for this user.</p>
            <label>
              Topic
              <select name="topic" required>
                <option value="">Choose…</option>
                {topics.map(({ id }) => (
                  <option value={id}>{id}</option>
                ))}
              </select>
            </label>
            <label>
              Most messages <input name="messages" type="number" min={0} required />
            </label>
            <label>
              In seconds <input name="seconds" type="number" min={1} defaultValue={3600} required />
            </label>
          </Action>
        )}
      </div>
      {limits.length > 0 ? (
        <>
          <Exempt user={user} />
          <Table label="Limits" columns={columns} rows={limits} keyOf={(of) => of.topic_id} />
        </>
      ) : (
        <Empty>No topic limits this user's messages.</Empty>
      )}
    </section>
  );
}
