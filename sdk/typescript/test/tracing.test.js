// Tests which requests carry a trace, and that a missing or broken OpenTelemetry does no harm.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { promisify } from "node:util";

import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";

import { setUp, until } from "./harness.js";
import { collectSpans, inSpan, traceparent } from "./telemetry.js";

const ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $1)";
const REPLY = "INSERT INTO messages (chat_id, author, body) VALUES ('', 'agent', $1)";
const OTHER = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

const drain = (db, handler, options) =>
  db.worker("questions", "agent", handler, options).runUntilIdle({ signals: false });

async function answers(db) {
  const { rows } = await db.sql("SELECT body FROM messages WHERE author = 'agent'");
  return rows.map((row) => row.body);
}

/**
 * Records the requests of a test. Returns a function that finds them by a text in their URL or body,
 * and returns their headers and their active spans, of which an instrumented `fetch` makes children.
 */
function recordTraces(t) {
  const [sent, { fetch }] = [[], globalThis];
  t.mock.method(globalThis, "fetch", (url, init) => {
    sent.push([url + init.body, init.headers?.get("traceparent") ?? undefined, traceparent()]);
    return fetch(url, init);
  });
  return (text) => [...new Set(sent.flatMap(([all, ...both]) => (all.includes(text) ? both : [])))];
}

describe("tracing", { timeout: 90_000 }, () => {
  test("each write carries the span of its caller, unless it has its own header", async (t) => {
    const { root, alice, ns } = await setUp();
    const spans = collectSpans(t);
    const upload = `INSERT INTO messages (chat_id, author, body, attachment)
                    VALUES ('upload', 'user', '', FILE('f'))`;
    const body = { sql: ASK, params: ["own"], namespace_id: ns };
    await Promise.all([
      inSpan("sql", () => alice.sql(ASK, ["sql"])),
      inSpan("batch", () => alice.batch([[ASK, ["batch"]]])),
      inSpan("upload", () => alice.sql(upload, [], { files: { f: new Blob(["text"]) } })),
      inSpan("own", () => alice.request("/v1/api/sql", { body, headers: { TraceParent: OTHER } })),
      alice.sql(ASK, ["none"]),
    ]);
    const both = (tx) =>
      Promise.all([inSpan("inner", () => tx.sql(ASK, ["inner"])), tx.sql(ASK, ["outer"])]);
    await inSpan("outer", () => alice.transaction(both));

    const carried = {};
    await drain(root, (job) => (carried[job.key] = job.traceparent));
    const expected = { own: OTHER, none: undefined };
    for (const name of ["sql", "batch", "upload", "inner", "outer"]) {
      expected[name] = traceparent(spans(name).at(-1));
    }
    assert.deepEqual(carried, expected);
  });

  test("no span reaches another job or the requests of the worker", async (t) => {
    const { root, alice, ns } = await setUp();
    await root.sql(`CREATE USER TABLE kept (
      question TEXT, attempt TEXT, n INT, text TEXT, PRIMARY KEY (question, attempt, n))`);
    await alice.batch(["job-a", "job-b"].map((key) => [ASK, [key]]));
    const [spans, traces, own] = [collectSpans(t), recordTraces(t), {}];
    const background = ["/consume", "/extend", "/append", "SHOW CANCELLED"];
    const answer = async (job) => {
      own[job.key] = traceparent();
      await job.stream(["in memory"], "tokens");
      await job.stream([`token of ${job.key}`], "kept");
      await until(() => background.every((each) => traces(each).length > 0));
      job.write(REPLY, [`answer to ${job.key}`]);
    };
    await inSpan("main", () => drain(root, answer, { concurrency: 1, leaseSeconds: 3 }));

    const parents = spans(`process ${ns}.questions`).map((job) => job.parentSpanContext);
    assert.deepEqual(parents, [undefined, undefined]);
    for (const each of background) assert.deepEqual(traces(each), [undefined], each);
    for (const key of ["job-a", "job-b"]) {
      assert.deepEqual(traces(`answer to ${key}`), [own[key]]);
      assert.deepEqual(traces(`token of ${key}`).filter(Boolean), [own[key]]);
    }
  });

  test("without a context manager, jobs have spans and commit with them", async (t) => {
    const { root, alice, ns } = await setUp();
    await alice.sql(ASK, ["a"]);
    const [spans, traces] = [collectSpans(t, { manager: null }), recordTraces(t)];
    await drain(root, (job) => job.step("plan", () => job.write(REPLY, ["planned"])));
    const [[job], [step]] = [spans(`process ${ns}.questions`), spans("step plan")];
    assert.deepEqual(step.parentSpanContext, job.spanContext());
    assert.deepEqual(traces("planned"), [traceparent(step), undefined]);
  });

  for (const method of ["onStart", "onEnd", "active", "with"]) {
    test(`a failure of OpenTelemetry in ${method} fails no job`, async (t) => {
      const { root, alice } = await setUp();
      const fail = t.mock.fn(() => assert.fail("the tracer is broken"));
      const first = { onStart() {}, onEnd() {}, [method]: fail };
      const manager = Object.assign(new AsyncLocalStorageContextManager(), { [method]: fail });
      collectSpans(t, { first, manager });
      await alice.sql(ASK, ["a"]);
      await drain(root, async (job) => {
        job.write(REPLY, [await job.step("attempt", () => String(job.attempt))]);
      });
      assert(fail.mock.callCount() > 0);
      assert.deepEqual(await answers(alice), ["1"]);
    });
  }

  test("a job runs where OpenTelemetry is not installed", async (t) => {
    const { alice, ns } = await setUp();
    const body = { sql: ASK, params: ["a"], namespace_id: ns };
    await alice.request("/v1/api/sql", { body, headers: { traceparent: OTHER } });
    const cwd = mkdtempSync(join(tmpdir(), "duetdb-"));
    t.after(() => rmSync(cwd, { recursive: true }));
    for (const path of ["duetdb/package.json", "duetdb/dist", "eventsource-parser"]) {
      const installed = new URL(`../../../node_modules/${path}`, import.meta.url);
      cpSync(installed, join(cwd, "node_modules", path), { recursive: true });
    }
    const program = `import { Client } from "duetdb";
      console.log(await import("@opentelemetry/api").catch((error) => error.code));
      await new Client(undefined, { namespace: "${ns}" }).worker("questions", "agent", async (job) => {
        job.write("${REPLY}", [await job.step("read", () => job.traceparent)]);
      }).runUntilIdle();`;
    const options = ["--input-type=module", "--eval", program];
    const printed = await promisify(execFile)(process.execPath, options, { cwd });
    assert.deepEqual({ ...printed }, { stdout: "ERR_MODULE_NOT_FOUND\n", stderr: "" });
    assert.deepEqual(await answers(alice), [OTHER]);
  });
});
