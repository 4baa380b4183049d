// Helpers for the behaviours, beside those of the SDK's own tests.

import { createHmac, randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, request as send } from "node:http";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";

import { PASSWORD, until, URLS } from "../../typescript/test/harness.js";

export * from "../../typescript/test/harness.js";

export const ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $1)";
export const REPLY = "INSERT INTO messages (chat_id, author, body) VALUES ('', 'agent', $1)";
/** A topic for children. Its group has no order, no dead letters and no limit on attempts. */
export const TASKS =
  "CREATE TOPIC tasks; CREATE CONSUMER GROUP 'agent' ON tasks WITH (backoff_ms = 1)";

export const ask = (db, ...bodies) => db.batch(bodies.map((body) => [ASK, [body]]));

export async function answers(db) {
  const { rows } = await db.sql("SELECT body FROM messages WHERE author = 'agent' ORDER BY body");
  return rows.map((row) => row.body);
}

/** Handles the messages that are ready. Returns the reported errors. */
export async function drain(db, handler, { topic = "questions", ...options } = {}) {
  const errors = [];
  const onError = (_, error) => errors.push(error);
  await db
    .worker(topic, "agent", handler, { onError, ...options })
    .runUntilIdle({ signals: false });
  return errors;
}

export async function group(root, ns) {
  const sql = "SELECT * FROM system.consumer_groups WHERE topic_id = $1 AND group_id = 'agent'";
  return (await root.sql(sql, [`${ns}.questions`])).rows[0];
}

/** Returns the name and the note of each step in the history. */
export async function notes(root, ns) {
  const sql = "SELECT steps FROM system.deliveries WHERE topic_id = $1 ORDER BY delivery_id";
  const { rows } = await root.sql(sql, [`${ns}.questions`]);
  return rows.flatMap(({ steps }) => steps).map(({ name, note }) => [name, note ?? undefined]);
}

/** Handles all messages, also those that return later. Returns the reported errors. */
export async function finish(root, ns, handler) {
  const errors = [];
  await until(async () => {
    errors.push(...(await drain(root, handler)));
    return (await group(root, ns)).lag === 0n;
  });
  return errors;
}

export async function tokenOf(db, user, password = PASSWORD) {
  const login = { body: { user, password }, anonymous: true };
  return (await db.request("/v1/api/auth/login", login)).access_token;
}

export const newSecret = () => `whsec_${randomBytes(32).toString("base64")}`;

/** Returns the options of `fetch` for a wake-up. */
export function signed(secret, topic, { group = "agent", ageSeconds = 0 } = {}) {
  const body = JSON.stringify({ type: "duet.wake", data: { topic, group } });
  const time = String(Math.round(Date.now() / 1000 - ageSeconds));
  const hmac = createHmac("sha256", Buffer.from(secret.slice("whsec_".length), "base64"));
  const signature = `v1,${hmac.update(`id.${time}.${body}`).digest("base64")}`;
  const headers = { "webhook-id": "id", "webhook-timestamp": time, "webhook-signature": signature };
  return { method: "POST", headers, body };
}

/** Responds as a node does to a SPAWN beyond the limit on unfinished descendants. */
export function refuseSpawn(response) {
  const limit = { code: "VALUE_TOO_LARGE", reason: "UNFINISHED_DESCENDANTS", message: "full" };
  const error = { ...limit, retryable: false, maybe_applied: false };
  response.writeHead(413).end(JSON.stringify({ status: "error", results: [], error }));
}

/** Subscribes until the test ends. `states` has every published state. */
export function watch(t, live) {
  const states = [];
  t.after(live.subscribe((state) => states.push(state)));
  const has = (count) => until(() => live.getSnapshot().rows.length === count);
  return { states, has, ready: until(() => states.length > 0), now: live.getSnapshot };
}

/**
 * Starts a proxy for a node. `intercept` gets each request's `url` and `body`, and `response`. It
 * can return a function, which gets the node's response in the place of the client. The proxy's URL
 * has the path `prefix`, which it requires and removes.
 */
export async function proxy(t, intercept = () => {}, node = URLS[0], prefix = "") {
  const streams = new Set();
  const server = createServer(async (request, response) => {
    if (!request.url.startsWith(prefix)) return response.writeHead(404).end();
    const { method, headers } = request;
    const url = request.url.slice(prefix.length);
    const body = await buffer(request).catch(() => "");
    if (url.includes("/stream")) streams.add(response);
    response.on("close", () => streams.delete(response));
    const receive = await intercept({ url, body: String(body), response });
    if (response.writableEnded || response.destroyed) return;
    const forwarded = send(node + url, { method, headers, agent: false }, (answer) => {
      if (receive) return receive(answer);
      response.writeHead(answer.statusCode, answer.headers).flushHeaders();
      pipeline(answer, response, () => {});
    });
    forwarded.on("error", () => response.destroy()).end(body);
    response.on("close", () => forwarded.destroy());
  }).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return { url: `http://127.0.0.1:${server.address().port}${prefix}`, streams };
}
