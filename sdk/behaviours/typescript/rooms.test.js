// The behaviours of jobs for SHARED rows, with the rooms of examples/chat.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";

import { ask, drain, setUp } from "./support.js";

const ROOMS = readFileSync(new URL("../../../examples/chat/rooms.sql", import.meta.url), "utf8");
const POST = "INSERT INTO posts (room, id, author, body) VALUES ($1, $2, $3, $4)";
const READ = "SELECT room FROM posts ORDER BY room";

/** Creates a question of alice in the room `a`, and a post that she cannot see. */
async function setUpRooms() {
  const { root, alice, ns } = await setUp();
  await root.sql(ROOMS.replace(/\bchat\b/g, ns));
  await root.sql("INSERT INTO rooms VALUES ('a', 'bob'), ('b', 'bob')");
  await root.sql("INSERT INTO members VALUES ($1, 'a'), ('bob', 'b')", [ns]);
  await root.sql(POST, ["b", "p", "bob", "secret"]);
  await alice.sql(POST, ["a", "q", ns, "@agent"]);
  return { root, alice, ns };
}

/** Returns what a handler has returned for the new messages. It must not fail. */
async function results(root, topic, handler) {
  const found = [];
  const collect = async (job) => void found.push(await handler(job));
  assert.deepEqual(await drain(root, collect, { topic }), []);
  return found;
}

describe("rooms", { concurrency: 3 }, () => {
  test("a_message_of_a_shared_row_names_its_writer", async () => {
    const { root, alice, ns } = await setUpRooms();
    await ask(alice, "private");
    const users = (job) => [job.user, job.writer];
    assert.deepEqual(await results(root, "mentions", users), [[undefined, ns]]);
    assert.deepEqual(await results(root, "questions", users), [[ns, undefined]]);
  });

  test("a_job_queries_as_a_named_user", async () => {
    const { root } = await setUpRooms();
    const seen = await results(root, "mentions", async (job) => {
      const read = async (asUser) =>
        (await job.query(READ, [], { asUser })).rows.map(({ room }) => room).join("");
      return Promise.all([job.writer, false, true].map(read));
    });
    assert.deepEqual(seen, [["a", "ab", "ab"]]);
  });

  test("tokens_can_go_to_a_shared_table", async () => {
    const { root, alice } = await setUpRooms();
    await ask(alice, "private");
    const inRoom = async (job) => {
      await assert.rejects(job.stream([], "post_tokens", { columns: ["room"] }), /columns/);
      await job.stream(["writer"], "tokens", { asUser: job.writer });
      await job.stream(["worker"], "tokens");
      return job.stream(["room"], "post_tokens", { columns: { room: job.row.room } });
    };
    const options = { question: "r", columns: { room: "a" }, asUser: false };
    const inPrivate = (job) => job.stream(["copy"], "post_tokens", options);
    assert.deepEqual(await results(root, "mentions", inRoom), ["room"]);
    assert.deepEqual(await results(root, "questions", inPrivate), ["copy"]);
    const { rows } = await alice.sql("SELECT room, question, text FROM post_tokens ORDER BY 2");
    assert.deepEqual(rows.map(Object.values), [
      ["a", "q", "room"],
      ["a", "r", "copy"],
    ]);
    assert.deepEqual((await alice.sql("SELECT text FROM tokens")).rows, [{ text: "writer" }]);
    assert.deepEqual((await root.sql("SELECT text FROM tokens")).rows, [{ text: "worker" }]);
  });
});
