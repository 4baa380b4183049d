import assert from "node:assert/strict";
import { test } from "node:test";

import { currentAnswer, NotFound } from "duetdb";

import { fault, setUp, until } from "./harness.js";

const SAY = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'agent', $2)";

test("changes go on after the loss of a node and of the token", async (t) => {
  const leader = await fault("leader");
  const { root, alice, ns } = await setUp(leader);
  await alice.sql(SAY, ["a", "first"]);
  const changes = alice.follow("messages");
  t.after(() => changes.return());
  const next = async (from) => {
    const { value } = await from.next();
    return value.kind === "ready" ? next(from) : value;
  };
  assert.equal((await next(changes)).kind, "row");
  assert.equal((await changes.next()).value.kind, "ready");

  await fault(`kill ${leader}`);
  await root.sql(SAY, ["a", "of root"]);
  await root.sql(SAY, ["a", "second"], { asUser: ns });
  await fault(`start ${leader}`);
  const second = await next(changes);
  await root.sql(`ALTER USER ${ns} SET ROLE service`);
  await root.sql(SAY, ["a", "third"], { asUser: ns });
  const resumed = alice.follow("messages", { after: second.position });
  t.after(() => resumed.return());
  const all = [second, await next(changes), await next(resumed)];
  assert.deepEqual(
    all.map(({ kind, row }) => `${kind} ${row.body}`),
    ["insert second", "insert third", "insert third"],
  );
});

test("live rows follow a condition, a change of the table, and a pause", async () => {
  const { root, alice } = await setUp();
  const chat = "x' OR 'a' = 'a\\";
  const live = alice.live("messages", { where: { chat_id: chat, stopped: false } });
  const shows = (text) =>
    until(
      () =>
        live
          .getSnapshot()
          .rows.map((row) => `${row.body}${row.big ?? ""}`)
          .join() === text,
    );
  let leave = live.subscribe(() => {});
  await alice.batch([
    [SAY, ["x", "other"]],
    [SAY, [chat, "a"]],
  ]);
  await shows("a");
  await root.sql("ALTER TABLE messages ADD COLUMN big BIGINT DEFAULT 5");
  await shows("a5");
  assert.equal(live.getSnapshot().rows[0].big, 5n);
  leave();
  await alice.batch([["UPDATE messages SET stopped = true"], [SAY, [chat, "b"]]]);
  assert.equal(live.getSnapshot().status, "reconnecting");
  leave = live.subscribe(() => {});
  await shows("b5");
  await root.sql("DROP TABLE tokens; DROP TABLE messages CASCADE");
  assert((await until(() => live.getSnapshot().error)) instanceof NotFound);
  leave();
  await assert.rejects(alice.live("messages")[Symbol.asyncIterator]().next(), NotFound);
});

test("the current answer is that of the latest attempt", () => {
  const rows = [
    ["q", "2", 10, "c"],
    ["q", "1", 0, "x"],
    ["r", "3", 0, "y"],
    ["q", "2", 9, "b"],
  ];
  const tokens = rows.map(([question, attempt, n, text]) => ({ question, attempt, n, text }));
  assert.equal(currentAnswer(tokens, "q"), "bc");
});
