import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { AuthenticationError, Client } from "duetdb";

import {
  answers,
  ask,
  gate,
  PASSWORD,
  proxy,
  REPLY,
  setUp,
  tokenOf,
  until,
  URLS,
  watch,
  work,
} from "./support.js";

const name = async (db) => (await db.sql("SELECT current_user AS name")).rows[0].name;
const keyOf = async (root, user) =>
  (await root.request("/v1/api/auth/keys", { body: { user, name: crypto.randomUUID() } })).key;

describe("tokens", { concurrency: true }, () => {
  test("a_failed_token_function_stops_nothing", async (t) => {
    const { root, alice, ns } = await setUp();
    await root.sql(`ALTER USER ${ns} SET ROLE service`);
    const failures = [assert.fail, () => undefined];
    const token = () => (failures.shift() ?? (() => tokenOf(root, ns)))();
    const db = new Client(URLS, { token, namespace: ns });
    const live = watch(t, db.live("messages"));
    work(t, db, (job) => job.write(REPLY, [job.key]));
    await ask(alice, "a");
    await live.has(2);
    failures.push(gate, assert.fail);
    await root.sql(`ALTER USER ${ns} SET ROLE dba`);
    await ask(alice, "b");
    await live.has(4);
    assert.deepEqual([await answers(alice), failures], [["a", "b"], []]);
  });

  test("a_forgotten_token_changes_the_user", async (t) => {
    const { root, ns } = await setUp();
    let [current, calls] = [await keyOf(root, ns), 0];
    const db = new Client(URLS, { token: () => ++calls && current, namespace: ns });
    const live = watch(t, db.live("messages"));
    await live.ready;
    current = await tokenOf(root, ns);
    db.forgetToken();
    await ask(db, "a");
    await live.has(1);
    current = await keyOf(root, "root");
    assert.deepEqual([await name(db), calls], [ns, 2]);
    db.forgetToken();
    assert.deepEqual([await name(db), calls, live.now().rows], ["root", 3, []]);
    assert(live.now().error instanceof AuthenticationError);
  });

  test("a_logout_ends_only_its_own_login", async () => {
    const { root, alice, ns } = await setUp();
    const [used, unused] = [0, 1].map(() => new Client(URLS, { user: ns, password: PASSWORD }));
    const first = new Client(URLS, { refreshToken: await used.login() });
    // The client logs in again, as it does when its token has expired.
    used.forgetToken();
    assert.equal(await name(used), ns);
    const given = new Client(URLS, { token: await tokenOf(root, ns) });
    for (const db of [used, unused, given, used]) await db.logout();
    for (const db of [used, unused, given, first]) {
      await assert.rejects(name(db), AuthenticationError);
    }
    assert.equal(await name(alice), ns);
  });

  test("a_page_follows_its_signed_in_user", async (t) => {
    const { root, alice, ns } = await setUp();
    await root.sql(`CREATE USER ${ns}_bob WITH PASSWORD '${PASSWORD}'`);
    const [first, bob] = await Promise.all([ns, `${ns}_bob`].map((user) => tokenOf(root, user)));
    let [signedIn, losses] = [() => first, 1];
    const { url } = await proxy(t, async ({ body, response }) => {
      if (!body.includes("retried") || losses-- <= 0) return;
      signedIn = () => bob;
      await name(db);
      response.destroy();
    });
    globalThis.document = {};
    const db = new Client(url, { token: () => signedIn(), namespace: ns });
    delete globalThis.document;

    const [live, changes] = [watch(t, db.live("messages")), db.follow("messages")];
    await Promise.all([live.ready, changes.next()]);
    signedIn = () => Promise.reject(new RangeError("offline"));
    await assert.rejects(name(db), RangeError);
    signedIn = () => first;
    await ask(db, "a");
    await live.has(1);

    await db.sql(REPLY, ["retried"]);
    assert.deepEqual([await answers(alice), await answers(db)], [["retried"], []]);
    assert.deepEqual([live.states.at(-1).rows, live.states.at(-1).status], [[], "failed"]);
    await assert.rejects(changes.next(), AuthenticationError);

    const inside = await db.transaction((tx) => ((signedIn = () => first), name(tx)));
    assert.deepEqual([inside, await name(db)], [`${ns}_bob`, ns]);
    const again = watch(t, db.live("messages"));
    await again.has(2);
    signedIn = () => undefined;
    await assert.rejects(name(db), AuthenticationError);
    await until(() => again.now().error instanceof AuthenticationError);
  });
});
