// Steps with large commits, lost responses and mistakes, and the cost of cancels.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { describe, test } from "node:test";

import { Client } from "duetdb";

import { gate, setUp, URLS } from "./harness.js";

const REPLY = "INSERT INTO messages (chat_id, author, body) VALUES ('', 'agent', $1)";

/** Runs a handler for one question, which must not fail. Returns the bodies of the answers. */
async function answer(handler) {
  const { alice, ns } = await setUp();
  await alice.sql("INSERT INTO messages (chat_id, author, body) VALUES ('a', 'user', '')");
  const [db, errors] = [new Client(URLS, { namespace: ns }), []];
  const onError = (_, error) => errors.push(error);
  const run = (job) => handler(job, () => db.cancel("questions", "a", { user: ns }));
  await db.worker("questions", "agent", run, { onError }).runUntilIdle({ signals: false });
  assert.deepEqual(errors, []);
  const { rows } = await alice.sql("SELECT body FROM messages WHERE author = 'agent' ORDER BY 1");
  return rows.map((row) => row.body);
}

describe("steps", { timeout: 90_000 }, () => {
  // This is the first test, because a storage that has been found once is kept.
  test("without AsyncLocalStorage, steps take turns", async (t) => {
    if (process.getBuiltinModule) t.mock.method(process, "getBuiltinModule", () => undefined);
    const events = [];
    const bodies = await answer(async (job) => {
      const step = (name) =>
        job.step(name, async () => {
          events.push(name);
          await job.query("SELECT 1");
          job.write(REPLY, [name]);
          await assert.rejects(job.sleep(1), /inside the step .* AsyncLocalStorage/);
          events.push(name);
          if (name === "b") throw new Error("fails");
        });
      await Promise.all([step("a").then(() => step("c")), assert.rejects(step("b"), /fails/)]);
    });
    assert.deepEqual([events.join(""), bodies], ["aabbcc", ["a", "c"]]);
  });

  test("a step has no steps inside, and no late writes", async () => {
    const bodies = await answer(async (job) => {
      const returned = gate();
      let late;
      await job.step("outer", async () => {
        await job.query("SELECT 1");
        await assert.rejects(job.step("inner", assert.fail), /inside the step "outer"/);
        await assert.rejects(job.waitFor("inner"), /inside the step "outer"/);
        // Without AsyncLocalStorage, this write would belong to the job.
        if (process.getBuiltinModule) late = returned.then(() => job.write(REPLY, ["late"]));
      });
      returned.open();
      if (late) await assert.rejects(late, /"outer" has returned/);
    });
    assert.deepEqual(bodies, []);
  });

  test("a write that has missed its step is refused", async (t) => {
    if (!process.getBuiltinModule) return t.skip("needs AsyncLocalStorage");
    // As with a connection that is older than the job, its callbacks lack the job's context.
    const older = new AsyncResource("connection");
    const bodies = await answer(async (job) => {
      const [began, written] = [gate(), gate()];
      const write = (body) => () => job.write(REPLY, [body]);
      const step = job.step("a", async () => {
        began.open();
        await written;
        assert.throws(() => older.runInAsyncScope(write("lost")), /AsyncResource\.bind/);
        older.runInAsyncScope(AsyncResource.bind(write("bound")));
      });
      await began;
      job.write(REPLY, ["beside"]);
      written.open();
      await step;
      assert.deepEqual((await job.query("SELECT body FROM messages WHERE body <> ''")).rows, [
        { body: "bound" },
      ]);
      older.runInAsyncScope(write("after"));
    });
    assert.deepEqual(bodies, ["after", "beside", "bound"]);
  });

  test("a step commits files", async () => {
    const sql = `INSERT INTO messages (chat_id, author, body, attachment)
                 VALUES ('', 'agent', 'file', FILE('f'))`;
    const bodies = await answer(async (job) => {
      await job.step("a", () => job.write(sql, [], { files: { f: new Blob(["a"]) } }));
      assert.equal((await job.query("SELECT 1 FROM messages WHERE body = 'file'")).rowCount, 1);
    });
    assert.deepEqual(bodies, ["file"]);
  });

  test("a step whose response is lost has committed", async (t) => {
    const send = globalThis.fetch;
    t.mock.method(globalThis, "fetch", async (url, init) => {
      const response = await send(url, init);
      return init.body?.includes('"STEP ') ? new Response("", { status: 400 }) : response;
    });
    const handler = async (job) =>
      job.write(REPLY, [await job.step("a", () => (job.write(REPLY, ["once"]), "result"))]);
    assert.deepEqual(await answer(handler), ["once", "result"]);
  });

  test("a wait whose response is lost is no failure", async (t) => {
    const send = globalThis.fetch;
    t.mock.method(globalThis, "fetch", async (url, init) => {
      const response = await send(url, init);
      const isLost = response.ok && init.body?.includes('"WAIT ');
      return isLost ? new Response("", { status: 502 }) : response;
    });
    assert.deepEqual(await answer((job) => job.sleep(600)), []);
  });

  test("a short job without steps sends nothing for them", async (t) => {
    const { mock } = t.mock.method(globalThis, "fetch");
    assert.deepEqual(await answer((job) => job.write(REPLY, ["a"])), ["a"]);
    assert(!mock.calls.some(({ arguments: [, { body }] }) => /SHOW (STEPS|CANCELLED)/.test(body)));
  });

  test("a cancel also cancels a ReadableStream", async () => {
    const bodies = await answer(async (job, cancel) => {
      const ended = gate();
      const source = { start: (output) => output.enqueue("a"), cancel: () => ended.open() };
      const [text] = await Promise.all([
        job.stream(new ReadableStream(source), "tokens"),
        cancel(),
      ]);
      await ended;
      job.write(REPLY, [text]);
    });
    assert.deepEqual(bodies, ["a"]);
  });
});
