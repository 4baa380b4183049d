// The behaviours behind a proxy that responds in the place of its node.

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";

import { Client, NotFound } from "duetdb";

import { ask, drain, gate, PASSWORD, proxy, setUp, until, watch, work } from "./support.js";

const FOREIGN = {
  404: [404, "text/plain", "404 page not found"],
  401: [401, "application/json", '{"error":"sign in"}'],
  page: [200, "text/html", "<h1>Maintenance</h1>"],
  json: [200, "application/json", '{"messages":[],"results":[]}'],
  redirect: [302, "text/plain", ""],
};
const EXPIRED = '{"error":"expired","code":"TOKEN_EXPIRED","maybe_applied":false}';

function respond(response, [status, type, text]) {
  response.writeHead(status, { "Content-Type": type }).end(text);
}

describe("proxies", { concurrency: 5, timeout: 90_000 }, () => {
  for (const [kind, foreign] of Object.entries(FOREIGN)) {
    test(`a_foreign_response_is_an_outage (${kind})`, async (t) => {
      const { root, ns } = await setUp();
      // The next requests that contain each of these texts get the foreign response.
      const left = { consume: 3, "/stream": 2, "LIMIT 0": 1, "SHOW CANCELLED": 1 };
      const [lost, abandoned] = [[], new Set()];
      const { url } = await proxy(t, ({ url: path, body, response }) => {
        const claim = path.endsWith("consume") && JSON.parse(body);
        const key = Object.keys(left).find((it) => left[it] > 0 && (path + body).includes(it));
        if (!key) return void claim.abandoned_claims?.forEach((id) => abandoned.add(id));
        if (claim) lost.push(claim.claim_id);
        left[key] -= 1;
        respond(response, foreign);
      });
      const db = new Client(url, { namespace: ns });
      await ask(db, "a");
      const live = watch(t, db.live("messages"));
      const [running, cancelled, reports] = [gate(), gate(), []];
      const handler = (job) => (running.open(), once(job.signal, "abort").then(cancelled.open));
      const onError = (description) => reports.push(description);
      const worker = work(t, db, handler, { concurrency: 1, onError });
      await Promise.race([running, worker.running]);
      await until(() => left["SHOW CANCELLED"] === 0);
      await root.cancel("questions", "a", { user: "root" });
      await Promise.all([cancelled, live.has(1)]);
      assert.deepEqual([Object.values(left), [...abandoned]], [[0, 0, 0, 0], lost]);
      assert.deepEqual(reports, [`cannot consume ${ns}.questions, trying again:`]);
    });
  }

  test("a_foreign_response_is_an_outage (only for polls, and their logins)", async (t) => {
    const { ns } = await setUp();
    const next = [];
    const { url } = await proxy(t, ({ response }) => {
      if (next.length > 0) respond(response, next.shift());
    });
    const isFinal = { name: "DuetError", retryable: false, message: /HTTP 404/ };
    next.push(FOREIGN[404]);
    await assert.rejects(drain(new Client(url, { token: "t", namespace: ns }), String), isFinal);

    const db = new Client(url, { user: ns, password: PASSWORD, namespace: ns });
    await db.sql("SELECT 1");
    next.push(FOREIGN[404]);
    await assert.rejects(db.sql("SELECT 1"), isFinal);
    await assert.rejects(db.follow("missing").next(), NotFound);
    await assert.rejects(db.follow("messages", { where: "a".repeat(70_000) }).next(), /HTTP 4/);

    next.push([401, "application/json", EXPIRED], FOREIGN[404], FOREIGN.json);
    for await (const { kind } of db.follow("messages")) if (kind === "ready") break;
    assert.deepEqual(next, []);
  });
});
