// The first migration of a project, and the upgrade of an earlier release's tables.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Project, sqlOf } from "./project.js";

const OLDEST = new URL(
  "../../../cluster-tests/releases/5024a059/programs/schema.sql",
  import.meta.url,
);
const INSERT =
  "INSERT INTO chat.messages (chat_id, author, body, ui_message) VALUES ('c', $1, '', $2)";

async function start(t, migrations) {
  const project = new Project();
  t.after(() => project.stop());
  await project.startNode({}, migrations);
  return project.root;
}

async function definitions(root) {
  const results = await root.batch([
    [
      `SELECT table_name, column_name, data_type, is_nullable, column_default
      FROM information_schema.columns WHERE table_schema = 'chat' ORDER BY 1, 2`,
    ],
    ["SELECT indexdef FROM pg_indexes WHERE schemaname = 'chat' ORDER BY 1"],
    ["SELECT * FROM pg_policies ORDER BY tablename, policyname"],
    ["SELECT constraint_name FROM system.constraints ORDER BY 1"],
    ["SELECT options::jsonb -> 'user_signals' FROM system.consumer_groups"],
  ]);
  return results.map(({ rows }) => rows);
}

test("a question cannot have a ui_message that JSONB refuses, but an answer can", async (t) => {
  const root = await start(t, ["schema"]);
  for (const json of ['{"a": "\\u0000"}', "[1e999999]"]) {
    await assert.rejects(root.sql(INSERT, ["user", json]), /converted to text|digits/);
    await root.sql(INSERT, ["agent", json]);
  }
  for (const json of ['{"a": "\\\\u0000"}', "null", null]) await root.sql(INSERT, ["user", json]);
});

test("upgrade.sql gives old tables the definitions of schema.sql", async (t) => {
  const [fresh, old] = [await start(t, ["schema"]), await start(t, [])];
  await old.sql(readFileSync(OLDEST, "utf8"));
  await old.sql("DROP TABLE chat.accounts");
  await old.sql("INSERT INTO chat.messages (chat_id, author, body) VALUES ('old', 'user', 'Hi')");
  for (const name of ["upgrade", "upgrade"]) await old.sql(sqlOf(name));
  assert.deepEqual(await definitions(old), await definitions(fresh));
  // This job lists the old chat.
  await old.sql(sqlOf("chats"));
  assert.equal((await old.jobs("chat.titles", "old", { user: "root" })).length, 1);
});
