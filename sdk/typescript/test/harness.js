// Helpers for tests. cluster-tests/tests/cluster/sdk.rs provides the cluster.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { setTimeout as pause } from "node:timers/promises";

import { Client } from "duetdb";

export const URLS = process.env.DUET_URL.split(",");
export const PASSWORD = "correct horse";
const SCHEMA = readFileSync(new URL("../../../examples/chat/schema.sql", import.meta.url), "utf8");

/**
 * Creates a namespace with the tables of the example. `alice` starts at the node `first`. Without
 * `policies` she can also write rows with the author `agent`, which start no job.
 */
export async function setUp(first = 0, { policies = false } = {}) {
  const ns = `t${randomBytes(4).toString("hex")}`;
  const root = new Client(URLS, { namespace: ns });
  await root.sql(`${SCHEMA.replace(/\bchat\b/g, ns)}
    ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (backoff_ms = 1);
    CREATE USER ${ns} WITH PASSWORD '${PASSWORD}'`);
  if (!policies) await root.sql("ALTER TABLE messages DISABLE ROW LEVEL SECURITY");
  const urls = [...URLS.slice(first), ...URLS.slice(0, first)];
  return { ns, root, alice: new Client(urls, { user: ns, password: PASSWORD, namespace: ns }) };
}

/** Sends `kill N`, `start N`, `pause N`, `resume N` or `leader`, and returns the node. */
export async function fault(line) {
  const control = connect(Number(process.env.DUET_TEST_CONTROL), "127.0.0.1");
  control.write(`${line}\n`);
  const [node] = await once(control, "data");
  control.destroy();
  return Number(node);
}

/** Returns the first true result. The cluster does not notify the test, so it asks again. */
export async function until(ask) {
  for (const deadline = Date.now() + 60_000; ; await pause(20)) {
    const result = await ask();
    if (result) return result;
    assert(Date.now() < deadline, `timed out: ${ask}`);
  }
}

/** A promise that the test resolves by calling `open`. */
export function gate() {
  let open;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

/** Runs a worker until the test ends. Its errors are expected. */
export function work(t, db, handler, { topic = "questions", group = "agent", ...options } = {}) {
  const worker = db.worker(topic, group, handler, { onError() {}, ...options });
  const running = worker.run({ signals: false });
  // The last polls end in the background, while the next test runs.
  t.after(() => [worker.stop(), worker.stop()]);
  return { worker, running };
}
