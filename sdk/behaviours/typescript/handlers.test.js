import assert from "node:assert/strict";
import { hostname } from "node:os";
import { describe, test } from "node:test";

import { Client, currentAnswer, Reject, RetryLater } from "duetdb";

import {
  answers,
  ASK,
  ask,
  drain,
  gate,
  group,
  proxy,
  REPLY,
  setUp,
  until,
  URLS,
  watch,
  work,
} from "./support.js";

describe("handlers", { concurrency: 3 }, () => {
  test("work_commits_once_as_its_user", async (t) => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a", "a", "b");
    let losses = 1;
    // The lost response has the next message, which must return without an attempt.
    const { url } = await proxy(t, ({ body, response }) => {
      if (body.includes("ACK ") && losses-- > 0) return () => response.destroy();
    });
    const answer = (job) => {
      const params = [`${job.key}${job.attempt}`];
      job.write(REPLY, params);
      params[0] = "changed";
    };
    await drain(new Client(url, { namespace: ns }), answer, { concurrency: 1, leaseSeconds: 600 });
    assert.deepEqual([await answers(alice), await answers(root)], [["a1", "a1", "b1"], []]);
  });

  test("a_handler_that_does_not_run_acks_nothing", async () => {
    const { root, alice, ns } = await setUp();
    async function* lazy(job) {
      yield job.write(REPLY, ["never"]);
    }
    for (const handler of [undefined, null, {}, class {}, lazy, lazy.bind(null), function* () {}]) {
      assert.throws(() => root.worker("questions", "agent", handler), TypeError);
    }
    await root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (backoff_ms = 60000)`);
    await ask(alice, "generator", "function", "done");
    const errors = await drain(root, (job) => {
      if (job.key === "done") job.write(REPLY, ["done"]);
      return job.key === "generator" ? lazy(job) : () => {};
    });
    assert.deepEqual([errors.length, (await group(root, ns)).lag], [2, 2n]);
    assert.deepEqual(await answers(alice), ["done"]);
  });

  test("a_late_write_is_refused", async (t) => {
    const { alice, ns } = await setUp();
    await ask(alice, "a");
    const [job, committing, goOn] = [gate(), gate(), gate()];
    const { url } = await proxy(t, ({ body }) => {
      if (body.includes("ACK ")) return committing.open() ?? goOn;
    });
    const running = drain(new Client(url, { namespace: ns }), job.open);
    for (const moment of [committing, running]) {
      const [late] = await Promise.all([job, moment]);
      assert.throws(() => late.write(REPLY, ["late"]), /has returned/);
      await assert.rejects(late.stream(["late"], "tokens"), /has returned/);
      goOn.open();
    }
  });

  test("a_job_writes_as_a_named_user", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a");
    await root.sql(`CREATE USER ${ns}_bob`);
    await drain(root, (job) => {
      job.write(REPLY, ["bob"], { asUser: `${ns}_bob` });
      job.write(REPLY, ["alice"], { asUser: true });
      job.write(REPLY, ["root"], { asUser: false });
    });
    const bob = { sql: (sql) => root.sql(sql, [], { asUser: `${ns}_bob` }) };
    const all = await Promise.all([alice, bob, root].map(answers));
    assert.deepEqual(all, [["alice"], ["bob"], ["root"]]);
  });

  test("an_empty_user_is_refused", async () => {
    const { root, alice } = await setUp();
    await ask(alice, "a");
    const errors = await drain(root, async (job) => {
      const calls = [
        (options) => job.write(REPLY, ["nobody"], options),
        (options) => job.query("SELECT 1", [], options),
        (options) => job.stream(["nobody"], "tokens", options),
        (options) => root.sql(REPLY, ["nobody"], options),
        (options) => root.transaction((tx) => tx.sql(REPLY, ["nobody"], options)),
        (options) => root.download("messages", {}, options),
        (options) => root.fileUrl("messages", {}, options),
      ];
      for (const call of calls) {
        for (const asUser of [undefined, null, ""]) {
          await assert.rejects(async () => call({ asUser }), /option asUser/);
        }
      }
      job.write(REPLY, ["checked"]);
    });
    assert.deepEqual([errors, await answers(alice), await answers(root)], [[], ["checked"], []]);
  });

  test("unknown_options_are_refused", async () => {
    const { root, alice } = await setUp();
    await ask(alice, "a");
    const refuses = async (calls, values) => {
      for (const call of calls) {
        for (const value of values) await assert.rejects(async () => call(value), /option/);
      }
    };
    const errors = await drain(root, async (job) => {
      const write = (options) => job.write(REPLY, ["a"], options);
      const calls = [
        write,
        (options) => job.query("SELECT 1", [], options),
        (options) => job.download({}, "messages", options),
        (options) => job.stream([], "tokens", options),
        (options) => job.step("a", () => {}, options),
        (options) => job.waitFor("a", options),
        (options) => job.waitForSignal("a", options),
        (options) => job.sleep(0, options),
        (options) => root.signal("questions", "a", "a", null, options),
        (options) => root.cancel("questions", "a", options),
        (options) => new Client(URLS, options),
        (options) => root.sql("SELECT 1", [], options),
        (options) => root.batch([["SELECT 1"]], options),
        (options) => root.batch([["SELECT 1", [], options]]),
        (options) => root.transaction(async () => {}, options),
        (options) => root.transaction((tx) => tx.sql("SELECT 1", [], options)),
        (options) => root.download("messages", {}, options),
        (options) => root.fileUrl("messages", {}, options),
        (options) => root.request("/health", options),
        (options) => root.live("messages", options),
        (options) => root.follow("messages", options).next(),
        (options) => root.worker("questions", "agent", () => {}, options),
        (options) => root.worker("questions", "agent", () => {}).run(options),
        (options) => root.worker("questions", "agent", () => {}).runUntilIdle(options),
      ];
      await refuses(calls, [{ as_user: "bob" }, "bob", { timeoutSeconds: "30" }]);
      await refuses([write], [{ asUser: 0 }, { files: { f: "" } }, { files: false }]);
      const sql = (options) => root.sql("SELECT 1", [], options);
      await refuses([sql], [{ idempotencyKey: 7 }, { timeoutSeconds: 30n }]);
    });
    assert.deepEqual([errors, await answers(alice)], [[], []]);
  });

  test("a_job_writes_files", async () => {
    const { root, alice } = await setUp();
    await ask(alice, "good", "bad");
    const sql = `INSERT INTO messages (chat_id, author, body, attachment)
                 VALUES ($1, 'agent', ($2 + 1)::text, FILE('f'))`;
    await drain(root, (job) => {
      job.write(sql, [job.key, 41n], { files: { f: new File(["content"], "a.txt") } });
      if (job.key === "bad") job.write("INSERT INTO messages (chat_id) VALUES (NULL)");
    });
    const { rows } = await alice.sql("SELECT * FROM messages WHERE author = 'agent'");
    assert.deepEqual(
      rows.map((row) => `${row.chat_id} ${row.body}`),
      ["good 42"],
    );
    assert.equal(await (await alice.download("messages", rows[0].attachment)).text(), "content");

    // Beside the files of `sql`, a parameter keeps its type too.
    const dated = `${sql.replace("($2 + 1)::text", "$2")} RETURNING body`;
    const stored = await alice.sql(dated, ["", new Date(0)], { files: { f: new Blob(["a"]) } });
    assert.deepEqual(stored.rows, [{ body: "1970-01-01 00:00:00+00" }]);
  });

  test("a_long_delay_costs_no_attempt", async () => {
    const { root, alice, ns } = await setUp();
    await root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (max_deliveries = 1)`);
    await ask(alice, "86400", "Infinity");
    const errors = await drain(root, (job) => Promise.reject(new RetryLater(Number(job.key))));
    const { lag, in_flight, dead_lettered } = await group(root, ns);
    assert.deepEqual([errors, lag, in_flight, dead_lettered], [[], 2n, 0n, 0n]);
  });

  test("a_hung_handler_times_out", async (t) => {
    const { root, alice } = await setUp();
    await ask(alice, "a");
    const signals = [];
    const answer = (job) => {
      job.write(REPLY, [`attempt ${job.attempt}`]);
      return signals.push(job.signal) === 1 ? gate() : undefined;
    };
    work(t, root, answer, { concurrency: 1, timeoutSeconds: 0.2 });
    await until(async () => (await answers(alice)).length > 0);
    assert.deepEqual(await answers(alice), ["attempt 2"]);
    assert.match(signals[0].reason.message, /timed out after 0.2 s/);
  });

  test("any_failure_is_reported", async () => {
    const { root, alice, ns } = await setUp();
    await root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (max_deliveries = 1)`);
    const [cycle, revoked] = [{ status: 429n }, Proxy.revocable({}, {})];
    cycle.cause = cycle;
    revoked.revoke();
    const cases = [
      [cycle, /"status":"429"/],
      ["a text \ud800\0", /a text/],
      [undefined, /undefined/],
      [{ code: 7, toString: assert.fail }, /"code":7/],
      [Object.assign(Object.create(null), { code: 8 }), /"code":8/],
      [revoked.proxy, /unreadable/],
      [new Error("é".repeat(9000), { cause: new Error("b", { cause: { c: 1 } }) }), /é.*b.*"c":1/],
      [new AggregateError([new Error("one"), "two"], "all"), /all.*one.*two/],
      [new Reject("never", { cause: "why" }), /never.*why/],
    ];
    await ask(alice, ...cases.map((_, at) => String(at)));
    const fail = (job) => Promise.reject(cases[job.key][0]);
    const onError = (_, error) => assert.notEqual(error, undefined, "a failure of onError");
    await drain(root, fail, { onError });
    const letters = [];
    await drain(root, (job) => (letters[job.key] = job.deadLetter.error), { topic: "dead" });
    cases.forEach(([, pattern], at) => assert.match(letters[at], pattern));
  });

  test("an_unreadable_row_stops_nothing", async (t) => {
    const { root, ns } = await setUp();
    await root.sql(`CREATE TABLE t (id INT PRIMARY KEY, j JSON);
      CREATE TOPIC ${ns}.rows; ALTER TOPIC ${ns}.rows ADD SOURCE t ON INSERT`);
    const live = root.live("t");
    t.after(live.subscribe(({ rows }) => assert.notEqual(rows.length, 0, "a listener's failure")));
    const rows = watch(t, live);
    await rows.ready;
    await root.sql("INSERT INTO t VALUES (1, $1), (2, '2')", ["9".repeat(5000)]);
    await rows.has(2);
    const seen = [];
    await drain(root, (job) => seen.push(job.row.j), { topic: "rows" });
    assert.deepEqual(seen.sort(), [2, Infinity]);
  });

  test("a_split_character_is_streamed", async () => {
    const { root, alice } = await setUp();
    await ask(alice, "a");
    const streamed = async () => {
      const { rows } = await alice.sql("SELECT * FROM tokens");
      return currentAnswer(rows, rows[0]?.question);
    };
    async function* tokens() {
      yield "a\ud83d";
      await until(streamed);
      yield "\ude00\ud83d";
    }
    await drain(root, async (job) => job.write(REPLY, [await job.stream(tokens(), "tokens")]));
    const whole = "a\u{1f600}\ufffd";
    assert.deepEqual([await streamed(), await answers(alice)], [whole, [whole]]);
  });

  test("a_worker_runs_until_idle", async () => {
    const { root, alice } = await setUp();
    const answer = (job) => {
      if (job.key === "later") throw new RetryLater(600);
      job.write(job.key.length < 3 ? ASK : REPLY, [`${job.key}+`]);
    };
    const worker = root.worker("questions", "agent", answer);
    await ask(alice, "a", "later");
    await worker.runUntilIdle();
    assert.deepEqual(await answers(alice), ["a+++"]);
    await ask(alice, "b");
    await worker.runUntilIdle();
    assert.deepEqual(await answers(alice), ["a+++", "b+++"]);
  });

  test("the_history_names_the_worker", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a", "b", "c");
    await root.worker("questions", "agent", () => {}, { concurrency: 1 }).runUntilIdle();
    const sql = "SELECT worker FROM system.deliveries WHERE topic_id = $1";
    const { rows } = await root.sql(sql, [`${ns}.questions`]);
    const worker = `${hostname().slice(0, 60)}:${process.pid}`;
    assert.deepEqual(rows, [{ worker }, { worker }, { worker }]);
  });
});
