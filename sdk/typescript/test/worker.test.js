import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";

import { currentAnswer, LeaseLost, NotFound, Reject, RetryLater } from "duetdb";

import { gate, setUp, until, work } from "./harness.js";

const ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $1)";
const REPLY = "INSERT INTO messages (chat_id, author, body) VALUES ('', 'agent', $1) -- a comment";

const ask = (db, bodies) => db.batch(bodies.map((body) => [ASK, [body]]));

async function answers(db) {
  const { rows } = await db.sql("SELECT body FROM messages WHERE author = 'agent' ORDER BY body");
  return rows.map((row) => row.body);
}

async function group(root, ns, name = "agent") {
  const sql = "SELECT * FROM system.consumer_groups WHERE topic_id = $1 AND group_id = $2";
  return (await root.sql(sql, [`${ns}.questions`, name])).rows[0];
}

const done = (root, ns) => until(async () => (await group(root, ns)).lag === 0n);

// Most of these tests wait for leases and delays.
describe("workers", { concurrency: true }, () => {
  test("a job reads, streams and writes as its user", async (t) => {
    const { root, alice, ns } = await setUp();
    const sql = `INSERT INTO messages (id, chat_id, author, body, attachment)
                 VALUES ('q', 'a', 'user', '', FILE('f'))`;
    await alice.sql(sql, [], { files: { f: new Blob(["file "]) } });
    const seen = gate();
    async function* model(job) {
      yield `${await (await job.download(job.row.attachment)).text()}\ud83d`;
      await seen;
      yield `\ude00 ${(await job.query("SELECT * FROM messages")).rowCount}`;
      yield "é".repeat(250_000);
    }
    work(t, root, async (job) => job.write(REPLY, [await job.stream(model(job), "tokens")]));
    const streamed = async () => currentAnswer((await alice.sql("SELECT * FROM tokens")).rows, "q");
    assert.equal(await until(streamed), "file ");
    seen.open();
    await done(root, ns);
    const whole = `file \u{1f600} 1${"é".repeat(250_000)}`;
    assert.deepEqual([await answers(alice), await streamed()], [[whole], whole]);
    assert.deepEqual(await answers(root), []);
  });

  test("tokens can go to an ordinary table", async (t) => {
    const { root, alice, ns } = await setUp();
    await root.sql(`CREATE STREAM TABLE kept (question TEXT, attempt TEXT, n INT, text TEXT,
                    PRIMARY KEY (question, attempt, n)) WITH (TTL_SECONDS = 600)`);
    await ask(alice, ["a"]);
    work(t, root, (job) => job.stream(["a", "é".repeat(250_000)], "kept", { question: "q" }));
    await done(root, ns);
    const { rows } = await alice.sql("SELECT * FROM kept");
    assert.equal(currentAnswer(rows, "q"), `a${"é".repeat(250_000)}`);
  });

  test("a failure discards the writes and returns the message", async (t) => {
    const { root, alice, ns } = await setUp();
    let delays = 4;
    const cases = {
      error: [3, /RangeError: no model/, () => Promise.reject(new RangeError("no model \ud800"))],
      reject: [1, /never/, () => Promise.reject(new Reject("never"))],
      parameter: [3, /number of parameters/, (job) => job.write(REPLY)],
      query: [3, /job.write/, (job) => job.query(REPLY, ["too early"])],
      table: [3, /missing/, (job) => job.stream(["a"], "missing")],
    };
    await ask(alice, [...Object.keys(cases), "later"]);
    work(t, root, (job) => {
      job.write(REPLY, [`${job.key} ${job.attempt}`]);
      if (job.key === "later" && delays-- > 0) throw new RetryLater(0.01);
      return cases[job.key]?.[2](job);
    });
    const letters = {};
    work(t, root, (job) => (letters[job.key] = job.deadLetter), { topic: "dead" });
    for (const [key, [deliveries, text]] of Object.entries(cases)) {
      assert.equal((await until(() => letters[key])).deliveries, deliveries);
      assert.match(letters[key].error, text);
    }
    await done(root, ns);
    assert.deepEqual(await answers(alice), ["later 1"]);
  });

  test("a group without a backoff does not retry at once", async (t) => {
    const { root, alice } = await setUp();
    await ask(alice, ["a"]);
    const times = [];
    work(t, root, () => Promise.reject(times.push(Date.now())), { group: "plain" });
    assert((await until(() => times[1])) - times[0] > 900);
  });

  test("leases are extended, and concurrency is limited", async (t) => {
    const { root, alice, ns } = await setUp();
    await ask(alice, ["a", "b", "c"]);
    const [began, goOn] = [[], gate()];
    const answer = async (job) => {
      began.push(job.attempt);
      await goOn;
      job.write(REPLY, [job.key]);
    };
    work(t, root, answer, { concurrency: 2, leaseSeconds: 3 });
    await until(() => began.length === 2);
    // Wait until a later and longer lease has expired.
    await root.sql(`CREATE CONSUMER GROUP 'clock' ON ${ns}.questions;
                    CONSUME FROM ${ns}.questions GROUP 'clock' WITH (lease_seconds = 4)`);
    await until(async () => (await group(root, ns, "clock")).in_flight === 0n);
    assert.deepEqual([(await group(root, ns)).in_flight, began.length], [2n, 2]);
    goOn.open();
    await done(root, ns);
    assert.deepEqual(
      [await answers(alice), began],
      [
        ["a", "b", "c"],
        [1, 1, 1],
      ],
    );
  });

  test("a lost lease aborts the signal of the job", async (t) => {
    const { root, alice, ns } = await setUp();
    await ask(alice, ["a"]);
    const lost = gate();
    const answer = async (job) => {
      job.write(REPLY, ["too late"]);
      const reset = root.sql(`RESET CONSUMER GROUP 'agent' ON ${ns}.questions TO LATEST`);
      await Promise.all([reset, once(job.signal, "abort")]);
      lost.open(job.signal.reason);
    };
    const { worker, running } = work(t, root, answer, { leaseSeconds: 2 });
    assert((await lost) instanceof LeaseLost);
    worker.stop();
    await running;
    assert.deepEqual(await answers(alice), []);
  });

  test("SIGTERM lets handlers finish within their grace", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, ["quick", "slow", "waiting"]);
    const [signals, terminated] = [[], once(process, "SIGTERM")];
    const answer = async (job) => {
      if (signals.push(job.signal) === 2) process.kill(process.pid, "SIGTERM");
      await (job.key === "quick" ? terminated : gate());
      job.write(REPLY, [job.key]);
    };
    await root.worker("questions", "agent", answer, { concurrency: 2, graceSeconds: 2 }).run();
    assert.deepEqual([await answers(alice), process.listenerCount("SIGTERM")], [["quick"], 0]);
    assert(signals.every((signal) => signal.aborted));
    const sql = `CONSUME FROM ${ns}.questions GROUP 'agent' WITH (payload_format = 'json')`;
    const left = (await root.sql(sql)).rows.map((row) => `${row.key} ${row.deliveries}`);
    assert.deepEqual(left.sort(), ["slow 1", "waiting 1"]);
  });

  test("each commit of a busy worker leases its next message", async (t) => {
    const { root, alice, ns } = await setUp();
    await ask(alice, ["a", "b", "c"]);
    const { mock } = t.mock.method(globalThis, "fetch");
    const isPoll = ({ arguments: [url, { body } = {}] }) =>
      url.endsWith("/consume") && body.includes(`"${ns}.questions"`);
    const answer = (job) => job.write(REPLY, [`${mock.calls.filter(isPoll).length}`]);
    work(t, root, answer, { concurrency: 1 });
    await done(root, ns);
    assert.deepEqual(await answers(alice), ["1", "1", "1"]);
  });

  test("an unknown topic ends the worker", async () => {
    const { root } = await setUp();
    await assert.rejects(
      root.worker("missing", "agent", () => {}).run({ signals: false }),
      NotFound,
    );
  });
});
