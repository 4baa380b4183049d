// Readers and workers with tables in memory. A mock takes the place of the node, because a real one
// does not lose or reorder rows on request.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Client, currentAnswer } from "duetdb";

import { writeAnswer } from "../dist/chat/stream.js";
import { gate, until } from "./harness.js";

/** The function that responds for each host. No request leaves this process. */
const nodes = new Map();
globalThis.fetch = async (url, { body }) => {
  const { host, pathname } = new URL(url);
  const response = await nodes.get(host)(pathname, body && JSON.parse(body));
  return response instanceof Response ? response : Response.json(response ?? { results: [] });
};

function connect(respond) {
  const host = `node${nodes.size}.invalid`;
  nodes.set(host, respond);
  return new Client(`http://${host}`, { token: "key" });
}

/** Returns a client, and a function that sends it events. `"2:0:a"` is attempt 2, n 0, text "a". */
function source(durable = false) {
  let output;
  const stream = new ReadableStream({ start: (controller) => void (output = controller) });
  const db = connect((path) => (path.endsWith("/stream") ? new Response(stream) : undefined));
  const format = (event) => {
    const [kind, token] = event.split(" ");
    const [attempt, n, text] = token?.split(":") ?? [];
    const row = { key: `${attempt}:${n}`, row: { question: "q", attempt, n: Number(n), text } };
    const data = token ? row : { durable: durable ? undefined : false };
    return `event: ${kind}\nid: 1\ndata: ${JSON.stringify(data)}\n\n`;
  };
  const send = (...events) => output.enqueue(Buffer.from(events.map(format).join("")));
  return { db, send };
}

/** Checks the text after each step, which has that text and then its events. */
async function assertTexts(durable, steps) {
  const { db, send } = source(durable);
  const states = db.live("tokens")[Symbol.asyncIterator]();
  try {
    for (const [text, ...events] of steps) {
      send(...events);
      assert.equal(currentAnswer((await states.next()).value, "q"), text, events.join());
    }
  } finally {
    await states.return();
  }
}

describe("readers", { timeout: 60_000 }, () => {
  test("the text ends at the first gap", () =>
    assertTexts(false, [
      ["", "row 1:1:b", "ready"],
      ["ab", "insert 1:3:d", "insert 1:0:a"],
      ["abcd", "insert 1:2:c"],
    ]));

  test("lost rows take no text back", () =>
    assertTexts(false, [
      ["ab", "row 1:0:a", "row 1:1:b", "ready"],
      ["ab", "reset", "ready"],
      ["ab", "insert 1:0:a"],
      ["abc", "delete 1:0:a", "insert 1:2:c"],
    ]));

  test("attempts are never mixed", () =>
    assertTexts(false, [
      ["a", "row 1:0:a", "ready"],
      ["", "insert 2:1:y"],
      ["xy", "insert 1:1:b", "insert 2:0:x"],
      ["xy", "reset", "row 1:0:a", "row 1:1:b", "row 1:2:c", "ready"],
    ]));

  test("an ordinary table can have gaps", () =>
    assertTexts(true, [
      ["bd", "row 1:1:b", "row 1:3:d", "ready"],
      ["d", "delete 1:1:b"],
    ]));

  test("the rows of follow end at the first gap", async () => {
    const { db, send } = source();
    send("row 1:0:a", "row 1:2:c", "ready");
    const rows = [];
    for await (const { kind, row, durable } of db.follow("tokens")) {
      if (kind === "ready")
        return assert.deepEqual([durable, currentAnswer(rows, "q")], [false, "a"]);
      rows.push(row);
    }
  });

  test("a chat repeats no text, and its answer fills a gap", async () => {
    const { db, send } = source();
    const [answer, tokens, chunks] = [gate(), db.live("tokens"), []];
    const output = { enqueue: (chunk) => chunks.push(chunk.delta ?? chunk.type), close() {} };
    async function follow(report) {
      report({ isStopped: false });
      report({ isStopped: false, answer: await answer });
    }
    const parts = { question: "q", follow, tokens, responses: [], timeoutSeconds: Infinity };
    const writing = writeAnswer(
      output,
      { ...parts, async prepare() {} },
      new AbortController().signal,
    );
    send("row 1:0:a", "row 1:1:b", "ready");
    await until(() => chunks.includes("ab"));
    send("reset", "row 1:0:a", "ready");
    await until(() => tokens.getSnapshot().rows.length === 1);
    send("insert 1:2:c", "insert 1:4:e");
    await until(() => chunks.includes("c"));
    answer.open({ body: "abcde", error: null });
    await writing;
    assert.deepEqual(chunks, ["start", "text-start", "ab", "c", "de", "text-end", "finish"]);
  });
});

/** Runs `count` jobs at once. `append` gets the writes and the number of each such request. */
async function run(handler, append, count = 1) {
  const [appended, inserted, errors] = [[], [], []];
  let offset = 0;
  const db = connect((path, body) => {
    if (path.endsWith("/append")) return append(body.writes, appended.push(body.writes));
    if (body?.statements?.[0].sql.startsWith("FENCE")) {
      inserted.push(body.statements[1].params.slice(2, 4).join(":"));
    }
    if (!path.endsWith("/consume")) return undefined;
    const message = { topic_id: "a.t", offset, op: "Insert", deliveries: 1, payload: { id: "q" } };
    return { messages: offset < count ? [message] : [], lease_id: `lease ${offset++}` };
  });
  const options = { concurrency: count, onError: (_, error) => errors.push(error) };
  await db.worker("a.t", "g", handler, options).runUntilIdle({ signals: false });
  const rows = (writes) =>
    writes.flatMap((write) => write.rows.map(([, , n, text]) => `${n}:${text}`));
  return { appended, requests: appended.map(rows), inserted, errors };
}

async function twoStreams(job) {
  await job.stream(["a"], "tokens");
  await job.stream(["b"], "tokens");
}

function refusal(code, retryable) {
  const error = { code, message: code, retryable, maybe_applied: false };
  return { epoch: "1", failed: [{ write: 0, error }] };
}

describe("workers", { timeout: 60_000 }, () => {
  test("rows are numbered for each table and question", async () => {
    const handler = async (job) => {
      await twoStreams(job);
      await job.stream(["c"], "tokens", { question: "r" });
      await job.stream(["d"], "others");
    };
    const { requests } = await run(handler, () => ({ epoch: "1" }));
    assert.deepEqual(requests, [["0:a"], ["1:b"], ["0:c"], ["0:d"]]);
  });

  test("a new epoch repeats the rows of a stream that has returned", async () => {
    const repeated = gate();
    const { requests } = await run(
      (job) => twoStreams(job).then(() => repeated),
      (_, number) => (number === 3 && repeated.open(), { epoch: number === 1 ? "1" : "2" }),
    );
    assert.deepEqual(requests, [["0:a"], ["1:b"], ["0:a"]]);
  });

  test("a long answer ends although each response has a new epoch", async () => {
    const handler = (job) => job.stream(["a".repeat(250_000)], "tokens");
    const { requests, errors } = await run(handler, (_, number) => ({ epoch: `${number}` }));
    assert.deepEqual([requests.at(-1).at(-1).slice(0, 2), errors], ["2:", []]);
  });

  test("all streams of a job share their numbers in an ordinary table", async () => {
    const handler = async (job) => {
      await job.stream(["a"], "tokens", { question: "first" });
      await job.stream(["b"], "tokens", { question: "second" });
    };
    const { inserted } = await run(handler, () => ({ epoch: "1", durable: [0] }));
    assert.deepEqual(inserted, ["0:a", "1:b"]);
  });

  test("the next stream takes the numbers of refused rows", async () => {
    const handler = (job) => job.stream(["a"], "tokens").catch(() => job.stream(["b"], "tokens"));
    const respond = (_, number) =>
      number === 1 ? refusal("CHECK_VIOLATION", false) : { epoch: "1" };
    assert.deepEqual((await run(handler, respond)).requests, [["0:a"], ["0:b"]]);
  });

  test("an ordinary table, a refused route and lasting errors get SQL", async () => {
    const responses = [
      () => ({ epoch: "1", durable: [0] }),
      () => new Response("", { status: 404 }),
      () => refusal("OVERLOADED", true),
    ];
    for (const respond of responses) {
      const { inserted, errors } = await run((job) => job.stream(["a", "b"], "tokens"), respond);
      assert.deepEqual([inserted, errors], [["0:a", "1:b"], []]);
    }
  });

  test("only a transient error is repeated", async () => {
    const once = (code, retryable) => (_, number) =>
      number === 1 ? refusal(code, retryable) : { epoch: "1" };
    const transient = await run(twoStreams, once("OVERLOADED", true));
    assert.deepEqual([transient.requests, transient.errors], [[["0:a"], ["0:a"], ["1:b"]], []]);
    const final = await run(twoStreams, once("PERMISSION_DENIED", false));
    assert.deepEqual([final.requests, final.errors[0].name], [[["0:a"]], "PermissionDenied"]);
  });

  test("requests have a limited size", async () => {
    for (const [count, text] of [
      [600, "a"],
      [8, "\u0001".repeat(60_000)],
    ]) {
      const all = gate();
      let began = 0;
      const handler = async (job) => {
        if (++began === count) all.open();
        await all;
        await job.stream([text], "tokens");
      };
      const { appended, requests } = await run(handler, () => ({ epoch: "1" }), count);
      assert.equal(requests.flat().length, count);
      assert(appended.length < count);
      assert(appended.every((each) => each.length <= 500 && JSON.stringify(each).length < 2 ** 20));
    }
  });
});
