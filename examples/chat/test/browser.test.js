// Uses the example in Chromium. The tests play the model, so they decide when each token comes.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { after, before, describe, test } from "node:test";

import { Client } from "duetdb";

import { launchBrowser } from "../../../sdk/typescript/test/chromium.js";
import { startModel } from "./model.js";
import { enter, logIn, PNG, press, send, shows } from "./page.js";

const DUET_ROOT_PASSWORD = "correct horse battery";

/** Starts the example. `pids` has the latest process of each name. */
async function startExample(variables) {
  const env = { ...process.env, OPENAI_BASE_URL: "", DUET_OIDC: "", PORT: "0", ...variables };
  const options = {
    env,
    cwd: new URL("..", import.meta.url),
    stdio: ["ignore", "pipe", "inherit"],
  };
  const child = spawn(process.execPath, ["--import", "tsx", "src/start.ts"], options);
  const [pids, exited] = [{}, once(child, "exit")];
  const url = await new Promise((resolve, reject) => {
    exited.then(() => reject(new Error("the example has ended")));
    createInterface(child.stdout).on("line", (line) => {
      const [, name, pid] = line.match(/^(.*) is process (\d+)$/) ?? [];
      if (pid) pids[name] = Number(pid);
      if (line.startsWith("Open ")) resolve(line.split(" ")[1]);
    });
  });
  const stop = async () => {
    child.kill("SIGINT");
    assert.deepEqual(await exited, [0, null]);
    for (const pid of Object.values(pids)) assert.throws(() => process.kill(pid, 0));
  };
  return { url, pids, stop };
}

describe("with a model", () => {
  let model, browser, example;
  const asked = () => model.asked();

  before(async () => {
    model = await startModel();
    browser = await launchBrowser();
    example = await startExample({ ...model.variables, DUET_ROOT_PASSWORD });
  });

  after(async () => {
    model.close();
    await browser?.close();
    await example?.stop();
  });

  async function open(t, user, chat) {
    const page = await browser.newPage();
    const errors = [];
    page.on("pageerror", (error) => errors.push(error));
    t.after(() => page.close().then(() => assert.deepEqual(errors, [])));
    await logIn(page, `${example.url}#${chat}`, user);
    await page.getByRole("status").getByText("Live").waitFor();
    return page;
  }

  /** Returns a client that lists each of its statements for a moment, so that policies decide. */
  async function connect(user) {
    const { nodes } = await (await fetch(`${example.url}config.json`)).json();
    const db = new Client(nodes, { user, password: "correct horse" });
    const root = new Client(nodes, { user: "root", password: DUET_ROOT_PASSWORD });
    await assert.rejects(db.sql("SELECT 1"), { reason: "NOT_LISTED" });
    async function sql(text, params) {
      await root.sql(`ALLOW STATEMENT probe AS ${text}`);
      return db.sql(text, params).finally(() => root.sql("DROP STATEMENT probe"));
    }
    return { sql, live: db.live.bind(db) };
  }

  /** Returns the pages of alice and bob, in a new room that alice owns. */
  async function share(t, room) {
    const [alice, bob] = [await open(t, "alice", room), await open(t, "bob", room)];
    await enter(alice, "New room", room);
    await enter(alice, "Add a member", "bob");
    await bob.getByRole("link", { name: room }).click();
    await bob.getByRole("button", { name: "Leave" }).waitFor();
    return [alice, bob];
  }

  test("a wrong password is refused", async () => {
    const page = await browser.newPage();
    await logIn(page, example.url, "alice", "wrong");
    assert.match(await page.getByRole("alert").innerText(), /password/);
    await page.close();
  });

  test("an answer survives a reload and the loss of its node", async (t) => {
    const [page, other] = [await open(t, "alice", "a"), await open(t, "bob", "a")];
    await send(page, "<b>Hello</b>");
    const answer = await asked();
    answer.say("One ");
    await shows(page, "One", { busy: true });

    const stream = page.waitForResponse(/\/tables\/.*stream/);
    await page.reload();
    await shows(page, "One", { busy: true });
    answer.say("two ");
    await shows(page, "One two", { busy: true });

    process.kill(example.pids[`node ${new URL((await stream).url()).origin}`], "SIGKILL");
    answer.say("<i>three</i>");
    await shows(page, "One two <i>three</i>", { busy: true });
    answer.end();
    await shows(page, "One two <i>three</i>", { busy: false });
    assert.deepEqual(await page.locator("article").allInnerTexts(), [
      "<b>Hello</b>",
      "One two <i>three</i>",
    ]);
    assert.equal(await other.locator("article, nav a").count(), 0);
  });

  test("the answer of a killed worker is replaced", async (t) => {
    const page = await open(t, "alice", "b");
    await send(page, "Hello");
    (await asked()).say("The first try");
    await shows(page, "The first try", { busy: true });
    process.kill(example.pids["the worker"], "SIGKILL");
    const second = await asked();
    second.say("The second");
    await shows(page, "The second", { busy: true });
    second.end();
    await shows(page, "The second", { busy: false });
  });

  test("the stop button ends the request to the model and keeps the text", async (t) => {
    const page = await open(t, "alice", "c");
    await send(page, "Count");
    const answer = await asked();
    answer.say("1 2");
    await shows(page, "1 2", { busy: true });
    const closed = once(answer.response, "close");
    await page.getByRole("button", { name: "Stop" }).click();
    await Promise.all([closed, shows(page, "Stopped", { busy: false })]);

    await send(page, "Go on");
    const next = await asked();
    assert.deepEqual(
      next.messages.map(({ content }) => content),
      ["Count", "1 2", "Go on"],
    );
    next.response.writeHead(400).end();
    assert.match(await page.getByRole("alert").innerText(), /HTTP 400/);

    await send(page, "Once more");
    const cut = await asked();
    cut.say("3");
    cut.end("length");
    await shows(page, "The answer may be incomplete (length)", { busy: false });
  });

  async function todos(user) {
    const { rows } = await (await connect(user)).sql("SELECT title FROM chat.todos ORDER BY id");
    return rows.map(({ title }) => title);
  }

  test("a tool runs after the user's approval, which survives a reload", async (t) => {
    const page = await open(t, "alice", "approve");
    await send(page, "Remind me of the milk");
    const first = await asked();
    first.think("That is a to-do.");
    first.say("One moment.");
    first.addTodo("Buy milk");
    await shows(page, "Needs your approval", { busy: true });
    const db = await connect("alice");
    for await (const rows of db.live("chat.messages", { where: { chat_id: "approve" } })) {
      if (rows.length === 2) break;
    }

    await page.reload();
    await shows(page, "One moment.", { busy: true });
    assert.equal(await page.getByText("That is a to-do.").isVisible(), false);
    await page.getByText("Reasoning").click();
    await shows(page, "That is a to-do.", { busy: true });
    assert.deepEqual(await todos("alice"), []);
    await press(page, "Approve");
    // The first call of the model is a step, so the next request already has the tool's result.
    const second = await asked();
    assert.deepEqual(second.messages.at(-1), {
      role: "tool",
      tool_call_id: "call",
      content: "added",
    });
    second.say("It is on your list.");
    await shows(page, "It is on your list.", { busy: true });
    second.end();
    await shows(page, "Done", { busy: false });
    await page.getByRole("list", { name: "To do" }).getByText("Buy milk").waitFor();
    assert.deepEqual(await todos("alice"), ["Buy milk"]);
  });

  test("a tool does not run after a denial or a stop", async (t) => {
    const page = await open(t, "bob", "deny");
    await send(page, "Remind me of the tea");
    (await asked()).addTodo("Buy tea");
    await press(page, "Deny");
    const second = await asked();
    assert.match(second.messages.at(-1).content, /denied/);
    second.say("As you wish.");
    second.end();
    await shows(page, "Denied", { busy: false });

    await send(page, "Remind me after all");
    (await asked()).addTodo("Buy tea");
    await shows(page, "Needs your approval", { busy: true });
    await press(page, "Stop");
    await shows(page, "Stopped", { busy: false });
    await page.reload();
    await shows(page, "Stopped", { busy: false });
    assert.equal(await page.getByRole("button", { name: /Approve|Stop/ }).count(), 0);
    await send(page, "Hello?");
    const next = await asked();
    next.say("Yes?");
    next.end();
    await shows(page, "Yes?", { busy: false });
    assert.deepEqual(await todos("bob"), []);
  });

  test("an attachment reaches the model and comes back", async (t) => {
    const page = await open(t, "alice", "d");
    const buffer = Buffer.from(PNG, "base64");
    await page
      .locator("[type=file]")
      .setInputFiles({ name: "a.png", mimeType: "image/png", buffer });
    await send(page, "Look");
    const answer = await asked();
    assert.equal(answer.messages[0].content[1].image_url.url, `data:image/png;base64,${PNG}`);
    answer.end();
    await page.getByAltText("a.png").evaluate((image) => image.decode());
    const download = page.waitForEvent("download");
    await page.locator(".question").getByRole("button", { name: "a.png" }).click();
    assert.deepEqual(readFileSync(await (await download).path()), buffer);
  });

  test("members share a room and its answers, until one is removed", async (t) => {
    const pages = await share(t, "plans");
    const [alice, bob] = pages;
    const allShow = (text, state) => Promise.all(pages.map((page) => shows(page, text, state)));
    await send(alice, "Lunch?");
    await bob.getByRole("log").getByText("Lunch?").waitFor();
    await send(bob, "@agent Where?");
    await alice.getByRole("log").getByText("@agent Where?").waitFor();
    const answer = await asked();
    assert.deepEqual(
      answer.messages.map(({ content }) => content),
      ["alice: Lunch?", "bob: @agent Where?"],
    );
    answer.say("At ");
    await allShow("At", { busy: true });
    answer.say("home");
    answer.end();
    await allShow("At home", { busy: false });

    await send(alice, "@agent A present for Bob?");
    const secret = await asked();
    secret.say("A ");
    await allShow("A", { busy: true });
    await alice.getByRole("button", { name: "Remove bob" }).click();
    await bob.getByText("You are not a member").waitFor();
    secret.say("kite");
    await shows(alice, "A kite", { busy: true });
    secret.end();
    await shows(alice, "A kite", { busy: false });

    await bob.locator("article").first().waitFor({ state: "detached" });
    const db = await connect("bob");
    for (const table of ["posts", "post_tokens", "members"]) {
      const { rows } = await db.sql(`SELECT * FROM chat.${table} WHERE room = 'plans'`);
      assert.deepEqual(rows, []);
    }
    for (const sql of [
      "INSERT INTO chat.posts (room, author, body) VALUES ('plans', 'bob', 'Hello?')",
      "INSERT INTO chat.members (who, room) VALUES ('bob', 'plans')",
    ]) {
      await assert.rejects(db.sql(sql), { code: "PERMISSION_DENIED" }, sql);
    }
  });

  test("ids do not change the order of posts", async (t) => {
    const [[alice], db] = [await share(t, "order"), await connect("bob")];
    const post = "INSERT INTO chat.posts (room, id, author, body) VALUES ('order', $1, 'bob', $2)";
    await db.sql(post, ["zz", "First"]);
    await db.sql(post, ["00", "Second"]);
    await assert.rejects(db.sql(post, ["zz", "Again"]), /duplicate key/);
    await send(alice, "@agent Third");
    const answer = await asked();
    // This question is older than the answer to the previous one, but must have it in its history.
    await db.sql(post, ["01", "@agent Fourth"]);
    answer.say("Yes");
    answer.end();
    const next = await asked();
    next.say("No");
    next.end();
    const turns = ["bob: First", "bob: Second", "alice: @agent Third", "Yes", "bob: @agent Fourth"];
    const contents = ({ messages }) => messages.map(({ content }) => content);
    assert.deepEqual([contents(answer), contents(next)], [turns.slice(0, 3), turns]);
    await alice.reload();
    await shows(alice, "No", { busy: false });
    const shown = await alice.locator(".question p").allInnerTexts();
    assert.deepEqual(shown, ["First", "Second", "@agent Third", "@agent Fourth"]);
  });

  test("an owner who has left a room still removes its members", async (t) => {
    const [[alice, bob], db] = [await share(t, "left"), await connect("alice")];
    await db.sql("DELETE FROM chat.members WHERE who = 'alice' AND room = 'left'");
    await alice.getByText("You are not a member").waitFor();
    await alice.getByRole("button", { name: "Remove bob" }).click();
    await bob.getByText("You are not a member").waitFor();
  });

  test("a user can neither write nor edit the agent's rows", async (t) => {
    const [page, db] = [await open(t, "alice", "e"), await connect("alice")];
    async function refuse(target) {
      await send(target, "@agent A refund?");
      const answer = await asked();
      answer.say("No");
      answer.end();
      await shows(target, "No", { busy: false });
    }
    await refuse(page);
    const [inRoom] = await share(t, "desk");
    await refuse(inRoom);

    const message = "INSERT INTO chat.messages (chat_id, author, body, reply_to) VALUES";
    const post = "INSERT INTO chat.posts (room, id, author, body, reply_to) VALUES";
    for (const sql of [
      `${message} ('e', 'agent', 'Yes', NULL)`,
      `${message} ('e', 'user', 'Yes', 'q')`,
      "UPDATE chat.messages SET author = 'agent' WHERE chat_id = 'e'",
      `INSERT INTO chat.messages (id, chat_id, author, body)
       SELECT id, 'e', 'user', 'Yes' FROM chat.messages WHERE chat_id = 'e' AND author = 'agent'
       ON CONFLICT (id) DO UPDATE SET body = excluded.body`,
      "INSERT INTO chat.tokens VALUES ('q', 'z', 0, 'Yes', NULL)",
      "INSERT INTO chat.todos (title) VALUES ('Yes')",
      `${post} ('desk', 'a', NULL, 'Yes', NULL)`,
      `${post} ('desk', 'a', 'bob', 'Yes', NULL)`,
      `${post} ('desk', 'a', 'alice', 'Yes', 'q')`,
      `${post} ('desk', 'q-answer', 'alice', 'Yes', NULL)`,
      "INSERT INTO chat.posts (room, at, author, body) VALUES ('desk', '2999-01-01', 'alice', 'Yes')",
      "INSERT INTO chat.posts (room, at, author, body) VALUES ('desk', '2000-01-01', 'alice', 'Yes')",
      "UPDATE chat.posts SET body = 'Yes' WHERE room = 'desk'",
      "INSERT INTO chat.post_tokens VALUES ('desk', 'q', 'z', 0, 'Yes')",
    ]) {
      await assert.rejects(db.sql(sql), { code: "PERMISSION_DENIED" }, sql);
    }
    const edit = await db.sql(
      "UPDATE chat.messages SET body = 'Yes', ui_message = '{}' WHERE author = 'agent'",
    );
    assert.equal(edit.rowCount, 0);
    for (const rows of ["messages WHERE chat_id = 'e'", "posts WHERE room = 'desk'"]) {
      const stored = await db.sql(`SELECT body FROM chat.${rows} ORDER BY id`);
      assert.deepEqual(stored.rows, [{ body: "@agent A refund?" }, { body: "No" }]);
    }
  });
});

test("without a model, the worker echoes and says so", async (t) => {
  const browser = await launchBrowser();
  t.after(() => browser.close());
  const example = await startExample({});
  t.after(example.stop);
  const page = await browser.newPage();
  await logIn(page, example.url, "bob");
  await send(page, "Hi");
  await shows(page, "No model is configured, so I only echo. You wrote: Hi", { busy: false });
  await send(page, "todo: Buy milk");
  await press(page, "Approve");
  await shows(page, "It is on your list.", { busy: false });
});
