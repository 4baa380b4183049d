// The limits and retries of commits that travel together. A mock takes the place of the nodes.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Api } from "../dist/api.js";
import { Commits } from "../dist/commits.js";
import { Transport } from "../dist/transport.js";
import { gate } from "./harness.js";

const line = (fields) => `${JSON.stringify({ status: 200, response: {}, ...fields })}\n`;
const failure = (code, retryable) => ({
  error: { code, message: code, retryable, maybe_applied: false },
});

/** Returns a function that commits a text, and the requests. Without `respond`, they succeed. */
function connect(t, respond = () => {}, token = "key") {
  const requests = [];
  t.mock.method(globalThis, "fetch", async (url, { body, headers }) => {
    const { host } = new URL(url);
    const request = { host, body, headers, commits: body && JSON.parse(body).commits };
    if (body) requests.push(request);
    const success = request.commits?.map((_, commit) => line({ commit })).join("") ?? "{}";
    return (await respond(request)) ?? new Response(success);
  });
  const urls = ["http://a.invalid", "http://b.invalid"];
  const api = new Api(
    new Transport(urls, { token }, { timeoutSeconds: 600, retrySeconds: 30 }),
    {},
  );
  const commits = new Commits(api);
  const send = (sql, signal = new AbortController().signal) =>
    commits.send(api.commitOf([{ sql }]), signal);
  const sendAll = (texts) => Promise.all(texts.map((sql) => send(sql)));
  const sizes = () => requests.map((it) => it.commits?.length ?? "single");
  return { send, sendAll, requests, sizes, login: api.transport.login };
}

describe("commits", { timeout: 60_000 }, () => {
  test("requests keep to the limits of a node", async (t) => {
    const { sendAll, sizes } = connect(t);
    await sendAll(["alone"]);
    await sendAll(Array(258).fill("small"));
    await sendAll(Array(20).fill("€".repeat(20_000)));
    await sendAll(["a", "b", "€".repeat(22_000)]);
    assert.deepEqual(sizes(), ["single", 256, 2, 17, 3, "single", 2]);
  });

  for (const texts of [["slow"], ["slow", "slow"]]) {
    test(`a request with ${texts.length} slow commits lets later ones leave`, async (t) => {
      const [left, end] = [gate(), gate()];
      const hold = ({ body }) => (body?.includes("slow") ? (left.open(), end) : undefined);
      const { sendAll } = connect(t, hold);
      const slow = sendAll(texts);
      await left;
      await sendAll(["a", "b"]);
      end.open();
      await slow;
    });
  }

  test("a signal withdraws a commit only until it has left", async (t) => {
    const [early, late] = [new AbortController(), new AbortController()];
    const { send, sizes } = connect(t, () => late.abort());
    const [withdrawn, ...others] = [send("a", early.signal), send("b", late.signal), send("c")];
    early.abort();
    await assert.rejects(withdrawn, { name: "AbortError" });
    assert.deepEqual([await Promise.all(others), sizes()], [[{}, {}], [2]]);
  });

  test("lines can arrive in any order and in any pieces", async (t) => {
    const lines = [1, 0].map((commit) => line({ commit, response: { text: `€${commit}` } }));
    const bytes = Array.from(Buffer.from(lines.join("")), (byte) => Uint8Array.of(byte));
    const { sendAll } = connect(t, () => new Response(ReadableStream.from(bytes)));
    assert.deepEqual(await sendAll(["a", "b"]), [{ text: "€0" }, { text: "€1" }]);
  });

  test("only a curable error is repeated, on the next node and under its key", async (t) => {
    const lines =
      line({ commit: 0, status: 400, retry_after: 7, response: failure("FINAL", false) }) +
      line({ commit: 1, status: 503, response: failure("NO_LEADER", true) });
    const { send, requests, sizes } = connect(t, ({ commits }) => commits && new Response(lines));
    await Promise.all([assert.rejects(send("a"), { code: "FINAL", retryAfter: 7 }), send("b")]);
    const [{ commits }, { host, headers }] = requests;
    assert.deepEqual([sizes(), host], [[2, "single"], "b.invalid"]);
    assert.equal(headers.get("Idempotency-Key"), commits[1].idempotency_key);
  });

  test("commits leave a node that hangs within its response", async (t) => {
    const start = (output) => output.enqueue(Buffer.from(line({ commit: 0 })));
    const { sendAll, requests } = connect(t, ({ host, commits }) => {
      if (commits) return new Response(new ReadableStream({ start }));
      if (host === "a.invalid") throw new Error("the probe has failed");
    });
    await sendAll(["a", "b"]);
    assert.equal(requests.map(({ host }) => host).join(), "a.invalid,b.invalid");
  });

  test("a commit in doubt is repeated as the same user", async (t) => {
    let sub = "alice";
    const respond = ({ commits }) => {
      if (!commits) return;
      sub = "bob";
      login.forget();
      return new Response("", { status: 502 });
    };
    const { sendAll, requests, login } = connect(t, respond, () => `.${btoa(`{"sub":"${sub}"}`)}.`);
    await sendAll(["a", "b"]);
    const [first, ...later] = requests.map(({ headers }) => headers.get("Authorization"));
    assert.deepEqual(later, [first, first]);
  });
});
