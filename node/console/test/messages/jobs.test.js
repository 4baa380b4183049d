// The search for the jobs of a group, and the link from a job to its row.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Reject } from "duetdb";

import { launchBrowser } from "../../../../sdk/typescript/test/chromium.js";
import {
  gate,
  PASSWORD,
  setUp,
  until,
  URLS,
  work,
} from "../../../../sdk/typescript/test/harness.js";
import {
  go,
  inspect,
  listsPayloads as lists,
  MARKUP,
  open,
  press,
  rows,
  shows,
} from "../browser.js";

let browser;

before(async () => (browser = await launchBrowser()));
after(() => browser.close());

async function search(page, state, user = "", key = "") {
  const form = page.getByRole("search");
  await form.getByLabel("User").fill(user);
  await form.getByLabel("Key").fill(key);
  await form.getByLabel("State").selectOption(state);
  await press(form, "Search");
}

const countdown = (from, length) => Array.from({ length }, (_, at) => from - at);

test("a group's jobs are found by state, user and key", async (t) => {
  const { ns, root } = await setUp();
  const odd = `o'hara $1 ?&#=+%2F ${MARKUP}`;
  await root.sql(`CREATE TOPIC jobs PARTITIONS 3;
    CREATE CONSUMER GROUP 'a/b?' ON jobs
      WITH (ordered_by_key = true, backoff_ms = 300000, dead_letter = '${ns}.dead');
    CREATE CONSUMER GROUP 'idle' ON jobs WITH (max_deliveries = 3)`);
  const jobs = [
    ["ann", "done"],
    ["bob", "done"],
    ["ann", "poison"],
    [odd, "flaky"],
    ["ann", "slow"],
    ["ann", "slow"],
    ["bob", "wait"],
    ["bob", "stopped"],
    ["ann", odd],
  ];
  for (const [n, [asUser, key]] of jobs.entries()) {
    await root.sql("PUBLISH INTO jobs (key, payload) VALUES ($1, $2)", [key, `${n}`], { asUser });
  }
  await root.cancel("jobs", "stopped", { user: "bob" });
  const end = gate();
  t.after(() => end.open());
  async function handler(job) {
    if (job.key === "poison") throw new Reject("refused");
    if (job.key === "flaky") throw new Error("status 503");
    if (job.key === "wait") await job.waitFor("approval");
    if (job.key === "slow") await end;
  }
  work(t, root, handler, { topic: "jobs", group: "a/b?" });
  const ended = "SELECT 1 FROM system.deliveries WHERE topic_id = $1 AND outcome IS NOT NULL";
  await until(async () => (await root.sql(ended, [`${ns}.jobs`])).rows.length === 7);

  const page = await open(t, browser, URLS[0]);
  await go(page, `${ns}.jobs`);
  await search(page, "queued", "bob");
  await lists(page, [7, 6, 1]);
  await go(page, "a/b?");
  await lists(page, countdown(8, 9));
  await inspect(page, "jobs");
  for (const [filter, found] of [
    [["done"], [8, 1, 0]],
    [["dead letter"], [2]],
    [["retrying"], [3]],
    [["running"], [4]],
    [["blocked"], [5]],
    [["waiting"], [6]],
    [["cancelled"], [7]],
    [["queued"], []],
    [
      ["done", "ann"],
      [8, 0],
    ],
    [
      ["done", "", "done"],
      [1, 0],
    ],
    [["any", odd], [3]],
    [["done", "ann", odd], [8]],
  ]) {
    await search(page, ...filter);
    await lists(page, found);
  }
  await page.reload();
  await lists(page, [8]);
  assert.equal(await page.getByLabel("Key").inputValue(), odd);
  assert.equal(await page.getByLabel("State").inputValue(), "done");
  await inspect(page, "markup-jobs");
  await press(page, "Clear");
  await search(page, "dead letter");
  await page.getByLabel("Order").selectOption("slowest first");
  await lists(page, [2]);

  // The history still says `done` for a message that a reset has returned.
  await root.sql(`ALTER CONSUMER GROUP 'a/b?' ON jobs PAUSE;
    RESET CONSUMER GROUP 'a/b?' ON jobs TO EARLIEST`);
  await search(page, "done");
  await shows(page, "No group with options has such a message");
});

test("a large group is searched backwards, a page at a time", async (t) => {
  const { ns, root } = await setUp();
  await root.sql(`CREATE TOPIC jobs;
    CREATE CONSUMER GROUP 'agent' ON jobs WITH (max_deliveries = 3)`);
  await root.sql(
    `PUBLISH INTO jobs (key, payload)
    SELECT 'k' || n, n::text FROM generate_series(0, 20999) AS s (n)`,
    [],
    { asUser: "ann" },
  );
  t.after(() => root.sql("DROP TOPIC jobs"));
  await root.sql("CONSUME FROM jobs GROUP 'agent' LIMIT 30 WITH (lease_seconds = 600)");
  const page = await open(t, browser, URLS[1]);
  const lowest = [];
  page.on("request", (request) => {
    const [, offset] = /offset\\" >= (\d+)/.exec(request.postData()) ?? [];
    if (offset) lowest.push(Number(offset));
  });
  await page.goto(`${URLS[1]}/console/#/topics/${ns}.jobs/groups/agent?state=queued`);
  await lists(page, countdown(20999, 25));
  await press(page, "Next");
  await lists(page, countdown(20974, 25));
  await press(page, "Previous");
  await lists(page, countdown(20999, 25));
  assert(lowest.length > 0 && Math.min(...lowest) > 19_000, String(lowest));
  await search(page, "running", "ann");
  await lists(page, countdown(29, 25));
  await search(page, "running");
  await page.getByText("Search the backlog").waitFor({ state: "hidden" });
  await lists(page, countdown(29, 25));
  await press(page, "Next");
  await page.reload();
  await lists(page, countdown(4, 5));
  assert(await page.getByRole("button", { name: "Next" }).isDisabled());
});

test("the pages of uneven partitions have each job once, newest first", async (t) => {
  const { ns, root } = await setUp();
  await root.sql(`CREATE TOPIC jobs PARTITIONS 8;
    CREATE CONSUMER GROUP 'agent' ON jobs WITH (max_deliveries = 3)`);
  for (let n = 0; n < 40; n += 1) {
    const key = n < 30 ? "busy" : `k${n}`;
    await root.sql("PUBLISH INTO jobs (key, payload) VALUES ($1, $2)", [key, `${n}`]);
  }
  const page = await open(t, browser, URLS[2]);
  await page.goto(`${URLS[2]}/console/#/topics/${ns}.jobs/groups/agent`);
  await lists(page, countdown(39, 25));
  await press(page, "Next");
  await lists(page, countdown(14, 15));
});

test("a user's pages have each job once, whatever the offsets of their topics are", async (t) => {
  const { ns, root } = await setUp();
  for (const [topic, from, to] of [
    ["older", 0, 59],
    ["newer", 60, 62],
  ]) {
    await root.sql(`CREATE TOPIC ${topic};
      CREATE CONSUMER GROUP 'agent' ON ${topic} WITH (max_deliveries = 3)`);
    const payloads = `SELECT n::text FROM generate_series(${from}, ${to}) AS s (n)`;
    await root.sql(`PUBLISH INTO ${topic} (payload) ${payloads}`, [], { asUser: ns });
  }
  const page = await open(t, browser, URLS[0]);
  await page.goto(`${URLS[0]}/console/#/users/${ns}`);
  await lists(page, countdown(62, 25));
  await press(page, "Next");
  await lists(page, countdown(37, 25));
  await press(page, "Next");
  await lists(page, countdown(12, 13));
});

test("a job leads to its row, whatever its keys and its payload are", async (t) => {
  const { ns, root, alice } = await setUp();
  const text = `a,b\\' ?&# ${MARKUP}`;
  await root.sql(`CREATE USER TABLE "Lines" ("Or,der" TEXT, n BIGINT, at TIMESTAMPTZ, hash BYTEA,
      shop TEXT, body TEXT, PRIMARY KEY (n, "Or,der", hash, at));
    CREATE TABLE shops (name TEXT PRIMARY KEY, body TEXT)`);
  const sources = {
    keyed: `"Lines" ON INSERT KEY (shop)`,
    keys: `"Lines" ON INSERT WITH (payload = 'key')`,
    diffs: `"Lines" ON UPDATE WITH (payload = 'diff')`,
    unfinished: `shops ON UPDATE KEY (upper(body)) WITH (payload = 'diff')`,
    vague: `"Lines" ON UPDATE KEY (shop) WITH (payload = 'diff')`,
    shared: `shops ON UPDATE WITH (payload = 'diff')`,
  };
  for (const [topic, source] of Object.entries(sources)) {
    await root.sql(`CREATE TOPIC ${topic}; ALTER TOPIC ${topic} ADD SOURCE ${source}`);
  }
  await root.sql(`CREATE CONSUMER GROUP 'agent' ON unfinished WITH (ordered_by_key = true);
    GRANT CONSUME ON TOPIC keyed TO ${ns}`);
  const insert = `INSERT INTO "Lines" VALUES ($1, $2, '2026-01-01 10:00:00.123456Z', '\\x00ff', 's', $3)`;
  await alice.sql(insert, [text, 9007199254740993n, "old"]);
  await alice.sql(insert, [text, 9007199254740992n, "neighbour"]);
  await root.sql(insert, [text, 9007199254740993n, "another owner's"], { asUser: "bob" });
  await alice.sql(`UPDATE "Lines" SET body = 'wanted' WHERE body = 'old'`);
  await root.sql("INSERT INTO shops VALUES ($1, 'old'), ('a', 'neighbour')", [text]);
  await root.sql("UPDATE shops SET body = 'wanted' WHERE body = 'old'");

  async function follow(page, topic, link, bodies) {
    await page.goto(`${URLS[0]}/console/#/topics/${ns}.${topic}/0/0`);
    await page.getByRole("link", { name: link }).click();
    await page.reload();
    await shows(page, `Rows 1 to ${bodies.length}`);
    const cells = await rows(page, "Rows").locator("td[data-title=body]").allInnerTexts();
    assert.deepEqual([topic, cells.map((cell) => cell.trim())], [topic, bodies]);
  }
  const page = await open(t, browser, URLS[0]);
  for (const topic of ["keyed", "keys", "diffs", "unfinished", "shared"]) {
    await follow(page, topic, "Row in", ["wanted"]);
  }
  await follow(page, "vague", "Rows with this key in", ["neighbour", "wanted"]);
  const user = await open(t, browser, URLS[0], ns, PASSWORD);
  await follow(user, "keyed", "Row in", ["wanted"]);
  await inspect(user, "row-of-job");
  await alice.sql(`DELETE FROM "Lines" WHERE body = 'wanted'`);
  await press(user, "Refresh");
  await shows(user, "No rows match");
});
