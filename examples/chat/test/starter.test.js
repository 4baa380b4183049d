// Uses the page of a new project in Chromium, with the allow list and the worker of each language.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

import { launchBrowser } from "../../../sdk/typescript/test/chromium.js";
import { listen, startModel } from "./model.js";
import { enter, logIn, PNG, press, send, shows } from "./page.js";
import { command, Project, WORKERS } from "./project.js";

const WAIT_MAX_MS = 30_000;
const IMAGE = { name: "a.png", mimeType: "image/png", buffer: Buffer.from(PNG, "base64") };

/** Waits until `read` returns the expected value. */
async function becomes(read, expected) {
  for (const deadline = Date.now() + WAIT_MAX_MS; ; await pause(50)) {
    try {
      return assert.deepEqual(await read(), expected);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

const lists = (page, titles) => becomes(() => page.locator("nav a").allTextContents(), titles);
const reads = (page, texts) => becomes(() => page.locator("article p").allTextContents(), texts);
const entry = (page, title) => page.locator(".entry", { hasText: title });
const contents = ({ messages }) => messages.map(({ content }) => content);
const focused = (page) => () => page.evaluate(() => document.activeElement.ariaLabel);
const clipboard = (page) => () => page.evaluate(() => navigator.clipboard.readText());

async function act(page, title, name) {
  await entry(page, title).hover();
  await press(entry(page, title), name);
}

for (const [language, worker] of Object.entries(WORKERS)) {
  describe(`a project in ${language}`, { timeout: 600_000 }, () => {
    const project = new Project();
    let [users, model, browser, url] = [0];

    before(async () => {
      [model, browser] = [await startModel(), await launchBrowser()];
      await project.startNode();
      await project.startWorker(worker, model.variables);
      url = await project.startPage(model.variables);
    });

    after(async () => {
      await browser?.close();
      await project.stop();
      model?.close();
    });

    /** Returns the page of a new user, and a function that runs any statement as that user. */
    async function open(t, options = {}) {
      const user = `user${++users}`;
      await project.addUser(user);
      const permissions = ["clipboard-read", "clipboard-write"];
      const [page, errors] = [await browser.newPage({ permissions, ...options }), []];
      page.on("pageerror", (error) => errors.push(error.message));
      page.on("response", (it) => it.status() === 403 && errors.push(it.request().postData()));
      t.after(() => page.close().then(() => assert.deepEqual(errors, [])));
      await logIn(page, url, user);
      await page.getByText("How can I help?").waitFor();
      const sql = async (text, params) =>
        (await project.root.sql(text, params, { asUser: user })).rows;
      return { page, sql, user };
    }

    async function exchange(page, question, answer) {
      await send(page, question);
      (await model.asked()).reply(answer);
      await shows(page, answer, { busy: false });
    }

    /** Waits until the jobs of a user's chat have ended. */
    async function settled(user, chat) {
      for (const topic of ["chat.questions", "chat.titles"]) {
        await becomes(() => project.root.jobs(topic, chat, { user }), []);
      }
    }

    test("the worker refuses to start without a model", () => {
      const [program, args, options] = command(worker, { DUET_URL: project.url, DUET_TOKEN: "x" });
      const { status, stderr } = spawnSync(program, args, options);
      assert.equal(status, 1);
      assert.match(stderr.toString(), /^no model is configured: set OPENAI_BASE_URL.*\n$/);
    });

    test("Markdown is rendered while it streams, and can be copied", async (t) => {
      const { page } = await open(t);
      await send(page, "**Not bold**");
      const answer = await model.asked();
      const pieces = [
        "It is **bo",
        "ld**.\n\n| a | b |\n|---|---|\n| 1 | 2 |\n\n```js\n// x\n\nconst x",
        " = 1;\n```",
      ];
      const growing = page.locator(".answer[aria-busy=true]");
      answer.say(pieces[0]);
      await growing.locator("strong", { hasText: /^bo$/ }).waitFor();
      answer.say(pieces[1]);
      await growing.getByRole("cell", { name: "2" }).waitFor();
      await growing.locator("pre .hljs-keyword", { hasText: "const" }).waitFor();
      answer.reply(pieces[2]);
      await page.locator(".answer").getByRole("button", { name: "Copy", exact: true }).click();
      await becomes(clipboard(page), pieces.join(""));
      await press(page, "Copy code");
      await becomes(clipboard(page), "// x\n\nconst x = 1;\n");
      await press(page.locator(".question"), "Copy");
      await becomes(clipboard(page), "**Not bold**");
    });

    test("a model's text runs no script and loads no URL", async (t) => {
      const requests = [];
      const stranger = createServer((request, response) =>
        response.end(void requests.push(request.url)),
      );
      const at = await listen(stranger);
      t.after(() => stranger.close().closeAllConnections());
      // The page must not depend on its security policy, which another server may lack.
      const { page } = await open(t, { bypassCSP: true });
      const hostile = [
        `![secret](${at}/image) ![ref][r] [![inner](${at}/inner)](${at}/outer) ![](/relative)`,
        `[r]: ${at}/reference`,
        `<img src="${at}/tag" onerror="window.ran = 1"> <script>window.ran = 1</script>`,
        `<iframe src="${at}/frame"></iframe><link rel="prefetch" href="${at}/prefetch">`,
        `<style>@import "${at}/style";</style><meta http-equiv="refresh" content="0;url=${at}/go">`,
        "[one](javascript:window.ran=1) [two](JaVa&#x53;cript:window.ran=1) [three](#other)",
        "[four](data:text/html,x) <javascript:window.ran=1>",
        `\`\`\`"><img/src=${at}/language>\n<img src=${at}/code>\n\`\`\``,
        `| <img src=${at}/cell> |\n|---|\n| ![x](${at}/row) |`,
        `[docs](${at}/link)`,
        "The end",
      ].join("\n\n");
      async function assertHarmless(busy) {
        await shows(page, "The end", { busy });
        const active = page.locator(
          ".answer :is(img, script, iframe, link, style, meta, [onerror])",
        );
        assert.equal(await active.count(), 0);
        const links = await page.locator(".answer a").evaluateAll((all) => all.map((a) => a.href));
        assert.deepEqual(
          links.filter((href) => !href.startsWith(at)),
          [],
        );
        assert.equal(await page.evaluate(() => window.ran), undefined);
      }
      const naming = model.naming("Attack");
      await send(page, "Attack");
      const title = `<img src=${at}/title> ![](${at}/title)`;
      (await naming).reply(title);
      const answer = await model.asked();
      answer.think(hostile.replace("The end", ""));
      answer.say(hostile);
      await assertHarmless(true);
      answer.end();
      await assertHarmless(false);
      await page.getByText("Reasoning").click();
      await lists(page, [title]);
      assert.deepEqual(requests, []);

      const opened = page.waitForEvent("popup");
      await page.getByRole("link", { name: "docs" }).last().click();
      assert.equal(await (await opened).evaluate(() => window.opener), null);
      assert.equal(requests[0], "/link");

      // This overflows the stack of the renderer.
      await exchange(page, "Deeper", `${">".repeat(5000)} deep`);
      // Parsing this would take minutes.
      await exchange(page, "Slower", `${"*a ".repeat(16_000)}${"a* ".repeat(16_000)}end`);
    });

    test("reasoning is folded, and a tool call is a card", async (t) => {
      const { page } = await open(t);
      await send(page, "Remind me");
      const first = await model.asked();
      first.think("A to-do.");
      first.addTodo("<b>Buy</b> milk");
      const card = page.getByRole("group", { name: "add_todo" });
      await card.getByText("Needs your approval").waitFor();
      assert.equal(await page.getByText("A to-do.").isVisible(), false);
      await page.getByText("Reasoning").press("Enter");
      await shows(page, "A to-do.", { busy: true });
      await press(card, "Approve");
      (await model.asked()).reply("Added.");
      await shows(page, "Done", { busy: false });
      const fields = await card.locator("dt, dd").allTextContents();
      assert.deepEqual(fields, ["title", "<b>Buy</b> milk", "result", "added"]);
    });

    test("a chat gets one title, which never replaces the user's", async (t) => {
      const { page, sql, user } = await open(t);
      await exchange(page, "Cats", "Meow");
      await lists(page, ["About Cats"]);
      const cats = new URL(page.url()).hash;

      await press(page, "New chat");
      await page.getByText("How can I help?").waitFor();
      const naming = model.naming("Dogs");
      await exchange(page, "Dogs", "Woof");
      await lists(page, ["Dogs", "About Cats"]);
      const late = await naming;
      await act(page, "Dogs", "Rename");
      await enter(page, "Title", "Mine");
      await lists(page, ["Mine", "About Cats"]);
      late.reply("The model's");
      await settled(user, new URL(page.url()).hash.slice(1));

      await page.getByRole("link", { name: "About Cats" }).click();
      await shows(page, "Meow", { busy: false });
      await exchange(page, "More", "Purr");
      await settled(user, cats.slice(1));
      await lists(page, ["About Cats", "Mine"]);

      // Another client's question is listed too.
      await sql("INSERT INTO chat.messages (chat_id, author, body) VALUES ('ä %', 'user', 'Owls')");
      (await model.asked()).reply("Hoot");
      await page.getByRole("link", { name: "About Owls" }).click();
      await shows(page, "Hoot", { busy: false });
    });

    test("a deleted chat leaves no row and no job, and its title does not revive it", async (t) => {
      const { page, sql, user } = await open(t);
      const chat = new URL(page.url()).hash.slice(1);
      const naming = model.naming("Secret");
      await page.locator("[type=file]").setInputFiles(IMAGE);
      await exchange(page, "Secret", "Safe");
      await sql(`INSERT INTO chat.summaries
        SELECT chat_id, id, id, '', 'Secret' FROM chat.messages WHERE author = 'user'`);
      await send(page, "Go on");
      const answer = await model.asked();
      answer.say("Half");
      await shows(page, "Half", { busy: true });

      await act(page, "Secret", "Delete");
      await press(page, "Cancel");
      await lists(page, ["Secret"]);
      const [closed, late] = [once(answer.response, "close"), await naming];
      await act(page, "Secret", "Delete");
      await press(page.getByRole("dialog"), "Delete");
      await Promise.all([closed, lists(page, []), page.getByText("How can I help?").waitFor()]);
      late.reply("Revived");
      await settled(user, chat);
      for (const table of ["chats", "messages", "summaries"]) {
        assert.deepEqual(await sql(`SELECT * FROM chat.${table}`), [], table);
      }
    });

    test("deleting a chat ends a job that waits for an approval", async (t) => {
      const { page, user } = await open(t);
      const chat = new URL(page.url()).hash.slice(1);
      await send(page, "Remind me");
      (await model.asked()).addTodo("Secret");
      const states = async () =>
        (await project.root.jobs("chat.questions", chat, { user })).map((it) => it.state);
      await becomes(states, ["waiting"]);
      await act(page, "Remind me", "Delete");
      await press(page.getByRole("dialog"), "Delete");
      await settled(user, chat);
    });

    test("a title has no reasoning, and keeps its own quotes", async (t) => {
      const { page } = await open(t);
      const naming = model.naming("Word");
      await exchange(page, "Word", "Everywhere");
      const call = await naming;
      for (const text of ["<think>", "\nIt is short.\n", "</think>"]) call.say(text);
      call.reply('\n\n**Meaning of "ubiquitous"**');
      await lists(page, ['Meaning of "ubiquitous"']);
    });

    test("a failed title is tried again, and a long one is cut", async (t) => {
      const { page, sql } = await open(t);
      const first = model.naming("Bees");
      await exchange(page, "Bees", "Buzz");
      const [{ response }, second] = [await first, model.naming("Bees")];
      response.writeHead(500).end();
      const [broken, third] = [await second, model.naming("Bees")];
      broken.say("Half a");
      broken.fail("overloaded");
      const retry = await third;
      assert.deepEqual(await sql("SELECT title FROM chat.chats"), [{ title: "Bees" }]);
      retry.reply("🐝".repeat(150));
      await lists(page, ["🐝".repeat(100)]);
    });

    test("a question can be edited, and an answer regenerated", async (t) => {
      const { page, sql } = await open(t);
      await page.locator("[type=file]").setInputFiles(IMAGE);
      await exchange(page, "One", "1");
      await exchange(page, "Two", "2");
      await press(page, "Regenerate");
      const again = await model.asked();
      assert.deepEqual(contents(again).slice(1), ["1", "Two"]);
      again.reply("II");
      await shows(page, "II", { busy: false });
      await reads(page, ["One", "1", "Two", "II"]);

      await press(page.locator(".question").first(), "Edit");
      await enter(page, "Question", "Uno");
      (await model.asked()).reply("I");
      await shows(page, "I", { busy: false });
      await reads(page, ["Uno", "I"]);
      await page.reload();
      await reads(page, ["Uno", "I"]);
      const stored = "SELECT body, attachment IS NOT NULL AS file FROM chat.messages ORDER BY id";
      assert.deepEqual(await sql(stored), [
        { body: "Uno", file: true },
        { body: "I", file: false },
      ]);
    });

    test("old chats and messages are paged, and found by their text", async (t) => {
      const [{ page, sql }, other] = [await open(t), await open(t)];
      await exchange(other.page, "100% foreign", "a_b");
      await sql(`INSERT INTO chat.chats SELECT 'c' || n, 'Chat ' || n, true,
        now() - n * interval '1 minute' FROM generate_series(1, 65) n`);
      await sql(`INSERT INTO chat.messages (id, chat_id, author, body) WITHOUT MESSAGES
        SELECT lpad(n::text, 5, '0'), 'c1', 'user', 'Q' || n FROM generate_series(1, 110) n`);
      await sql(`INSERT INTO chat.messages (id, chat_id, author, body, reply_to)
        SELECT id || '-answer', chat_id, 'agent', 'A', id FROM chat.messages`);
      await sql(`INSERT INTO chat.messages (chat_id, author, body) VALUES
        ('c65', 'agent', '100% ÜBER'), ('c64', 'agent', 'a_b'), ('c63', 'agent', 'axb 1000 \\ it''s')`);
      const chats = (count) => Array.from({ length: count }, (_, at) => `Chat ${at + 1}`);
      await lists(page, chats(30));
      for (const count of [60, 65]) {
        await press(page, "Show more");
        await lists(page, chats(count));
      }
      assert.equal(await page.getByText("Show more").count(), 0);

      for (const [text, found] of [
        ["%", ["Chat 65"]],
        ["a_b", ["Chat 64"]],
        ["über", ["Chat 65"]],
        ["\\ it's", ["Chat 63"]],
        ["foreign", []],
        ["chat 42", ["Chat 42"]],
        ["", chats(30)],
      ]) {
        await page.getByLabel("Search").fill(text);
        await lists(page, found);
      }

      await page.getByRole("link", { name: "Chat 1", exact: true }).click();
      const oldest = () => page.locator(".question p").first().textContent();
      await becomes(oldest, "Q61");
      for (const first of ["Q11", "Q1"]) {
        await press(page, "Show earlier");
        await becomes(oldest, first);
      }
      await exchange(page, "Q111", "New");
      assert.equal(await page.locator("article").count(), 222);
      assert.equal(await page.locator(".scroll").evaluate((it) => it.scrollTop), 0);
      assert.equal(await page.getByText("Show earlier").count(), 0);
    });

    test("a keyboard is enough", async (t) => {
      const { page } = await open(t);
      async function keys(...names) {
        for (const name of names) await page.keyboard.press(name);
      }
      await keys("a", "Shift+Enter", "b", "Enter");
      const answer = await model.asked();
      assert.deepEqual(contents(answer), ["a\nb"]);
      answer.reply("Yes");
      await shows(page, "Yes", { busy: false });
      await lists(page, ["About a"]);
      await keys("Control+Shift+O");
      await page.getByText("How can I help?").waitFor();
      await becomes(focused(page), "Message");

      await keys("Control+k");
      await becomes(focused(page), "Search");
      await keys("Tab", "Tab", "Enter", "x", "Escape", "Tab", "Enter", "End", "!", "Enter");
      await lists(page, ["About a!"]);
      await keys("Enter");
      await shows(page, "Yes", { busy: false });
      await keys("Control+k", "Tab", "Tab", "Tab", "Enter", "Tab", "Enter");
      await lists(page, []);
    });

    test("the focus returns to the message when the pressed button goes away", async (t) => {
      const { page } = await open(t);
      async function activate(name) {
        await page.getByRole("button", { name }).press("Enter");
        await becomes(focused(page), "Message");
      }
      await activate("todo: Buy milk");
      (await model.asked()).addTodo("Buy milk");
      await activate("Approve");
      (await model.asked()).say("Half");
      await shows(page, "Half", { busy: true });
      await activate("Stop");
      await activate("Regenerate");
      (await model.asked()).reply("Again");
      await shows(page, "Again", { busy: false });
      await page.getByRole("button", { name: "Edit" }).press("Enter");
      await enter(page, "Question", "Other");
      (await model.asked()).reply("Edited");
      await shows(page, "Edited", { busy: false });
      await becomes(focused(page), "Message");
    });

    test("the page fits a phone, and follows the dark mode", async (t) => {
      const viewport = { width: 360, height: 700 };
      const { page } = await open(t, {
        viewport,
        isMobile: true,
        hasTouch: true,
        colorScheme: "dark",
      });
      assert.equal(await focused(page)(), null, "the screen's keyboard would cover the chat");
      const wide = "wide".repeat(60);
      await send(page, "Wide");
      (await model.asked()).reply(
        `${wide}\n\n| ${wide} |\n|---|\n\n\`\`\`\n${wide}\n\`\`\`\n\nEnd`,
      );
      await shows(page, "End", { busy: false });
      const widths = await page
        .locator("html, .scroll")
        .evaluateAll((all) => all.map((it) => it.scrollWidth));
      assert.deepEqual(widths, [360, 360]);
      const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
      assert.equal(await background(), "rgb(22, 23, 28)");
      await page.emulateMedia({ colorScheme: "light" });
      await becomes(background, "rgb(255, 255, 255)");

      assert.equal(await page.locator("aside").isVisible(), false);
      await page.getByLabel("Open the menu").tap();
      await entry(page, "About Wide").getByRole("button", { name: "Rename" }).tap();
      await enter(page, "Title", "Narrow");
      await page.getByRole("link", { name: "Narrow" }).tap();
      await page.locator("aside").waitFor({ state: "hidden" });
      await page.getByRole("heading", { name: "Narrow" }).waitFor();
    });
  });
}
