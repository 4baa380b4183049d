// The first migration of a project.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Project } from "./project.js";

const INSERT =
  "INSERT INTO chat.messages (chat_id, author, body, ui_message) VALUES ('c', $1, '', $2)";

test("a question cannot have a ui_message that JSONB refuses, but an answer can", async (t) => {
  const project = new Project();
  t.after(() => project.stop());
  await project.startNode({}, ["schema"]);
  const { root } = project;
  for (const json of ['{"a": "\\u0000"}', "[1e999999]"]) {
    await assert.rejects(root.sql(INSERT, ["user", json]), /converted to text|digits/);
    await root.sql(INSERT, ["agent", json]);
  }
  for (const json of ['{"a": "\\\\u0000"}', "null", null]) await root.sql(INSERT, ["user", json]);
});
