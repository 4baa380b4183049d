// Uses the example in Chromium. The tests play the model, so they decide when each token comes.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { on, once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";

import { launchBrowser } from "../../../sdk/typescript/test/chromium.js";

const PNG =
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg==";

/** Starts the example. `pids` has the latest process of each name. */
async function startExample(variables) {
  const env = { ...process.env, OPENAI_BASE_URL: "", OPENAI_API_KEY: "", PORT: "0", ...variables };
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

async function logIn(page, url, user, password = "correct horse") {
  await page.goto(url);
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

async function send(page, text) {
  await page.getByLabel("Message").fill(text);
  await page.getByRole("button", { name: "Send" }).click();
}

/** Waits until the last answer has exactly this text. */
function shows(page, text, { busy }) {
  const answer = page.locator(`.answer:last-of-type[aria-busy=${busy}]`);
  return answer.getByText(text, { exact: true }).waitFor();
}

describe("with a model", () => {
  const model = createServer();
  const requests = on(model, "request");
  let browser, example;

  before(async () => {
    await once(model.listen(0, "127.0.0.1"), "listening");
    browser = await launchBrowser();
    const OPENAI_BASE_URL = `http://127.0.0.1:${model.address().port}/v1`;
    example = await startExample({ OPENAI_BASE_URL, OPENAI_MODEL: "test" });
  });

  after(async () => {
    model.close().closeAllConnections();
    await browser?.close();
    await example?.stop();
  });

  /** Waits for the worker's next request to the model. */
  async function asked() {
    const [request, response] = (await requests.next()).value;
    assert.equal(request.url, "/v1/chat/completions");
    const event = (data) => response.write(`data: ${data}\n\n`);
    return {
      response,
      messages: (await json(request)).messages,
      say: (content) => event(JSON.stringify({ choices: [{ delta: { content } }] })),
      end: () => [event("[DONE]"), response.end()],
    };
  }

  async function open(t, user, chat) {
    const page = await browser.newPage();
    const errors = [];
    page.on("pageerror", (error) => errors.push(error));
    t.after(() => page.close().then(() => assert.deepEqual(errors, [])));
    await logIn(page, `${example.url}#${chat}`, user);
    await page.getByRole("status").getByText("Live").waitFor();
    return page;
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
    await page.locator(".question").getByRole("button").click();
    assert.deepEqual(readFileSync(await (await download).path()), buffer);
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
});
