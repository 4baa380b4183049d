// The notes on steps, which the history keeps.

import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";

import { Client } from "duetdb";
import { z } from "zod";

import { called, chat, scripted } from "./mocks.js";
import { ask, drain, proxy, setUp } from "./support.js";

async function notes(root, ns) {
  const sql = "SELECT steps FROM system.deliveries WHERE topic_id = $1 ORDER BY delivery_id";
  const { rows } = await root.sql(sql, [`${ns}.questions`]);
  return rows.flatMap(({ steps }) => steps).map(({ name, note }) => [name, note ?? undefined]);
}

describe("notes", { concurrency: 2, timeout: 90_000 }, () => {
  test("a_step_has_a_note", async (t) => {
    const { ns, root, alice } = await setUp();
    async function handler(job) {
      assert.throws(() => job.note("outside"), /belongs to a step/);
      await job.step("long", () => job.note(`\0\ud800'${"é".repeat(200)}`));
      await job.step("none", () => 1);
    }
    await ask(alice, "a");
    assert.deepEqual(await drain(root, handler), []);
    const older = await proxy(t, ({ response }) => async (answer) => {
      const body = (await text(answer)).replaceAll('"step_notes"', '"other_name"');
      response.writeHead(answer.statusCode, answer.headers).end(body);
    });
    await ask(alice, "b");
    assert.deepEqual(await drain(new Client(older.url, { namespace: ns }), handler), []);
    const found = (await notes(root, ns)).map(([, note]) => note);
    assert.deepEqual(found, [`\ufffd\ufffd'${"é".repeat(96)}`, undefined, undefined, undefined]);
  });

  test("an_agent_notes_what_each_step_did", async () => {
    class CardDeclined extends Error {
      name = "secret";
    }
    const long = "é".repeat(150);
    const tools = {
      find: { inputSchema: z.object({ id: z.number() }), execute: () => "secret" },
      [long]: {
        inputSchema: z.object({}),
        execute: () => Promise.reject(new CardDeclined("secret")),
      },
    };
    const model = scripted(
      [...called("find", { id: 1 }), ...called(long, {}, { toolCallId: "long" })],
      called("secret"),
      called("find", { id: "secret" }),
    );
    const { ns, root, ask } = await chat({ model, tools });
    await ask("secret");
    const found = (await notes(root, ns)).map(([name, note]) => {
      const { ms, ...rest } = JSON.parse(note);
      assert(Number.isInteger(ms) && ms >= 0);
      return [name, rest];
    });
    const [turn, { tool }] = [{ model: "mock", in: 100, out: 7 }, found[2][1]];
    assert.match(tool, /^é{70,}…$/);
    assert.deepEqual(found, [
      ["model", turn],
      ["tool:find", { tool: "find" }],
      ["tool:long", { tool, error: "CardDeclined" }],
      ["model#2", { ...turn, tool: "", error: "NoSuchTool" }],
      ["model#3", { ...turn, tool: "find", error: "InvalidInput" }],
      ["model#4", turn],
    ]);
  });
});
