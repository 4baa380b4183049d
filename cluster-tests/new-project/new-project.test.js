// Does what a new user does, on a machine without Rust: runs `duet init`, installs a clone of the
// project, chats in Chromium, and then changes a table while a job waits for its approval.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";

import { launchBrowser } from "../../sdk/typescript/test/chromium.js";

const { DUET_TEST_PACKAGES, DUET_TEST_PORTS } = process.env;
const WAIT_MAX_MS = 120_000;
const USERS = ["alice", "bob", "carol"];
const ECHO = "No model is configured, so I only echo. You wrote: ";

const LANGUAGES = {
  typescript: {
    init: `npm install --global --prefix tools "$PACKAGES"/duetdb-server-*.tgz
      tools/bin/duet init app`,
    duet: "node_modules/.bin/duet",
    agent: "src/agent.ts",
    types: "src/tables.ts",
  },
  python: {
    init: `python3 -m venv tools && tools/bin/pip install --quiet "$PACKAGES"/duetdb_server-*.whl
      tools/bin/duet init app --language python`,
    duet: ".venv/bin/duet",
    agent: "agent/agent.py",
    types: "agent/tables.py",
  },
};

/** Returns the environment of a user who has all programs of this machine except Rust and Duet. */
function environment(bin) {
  fs.mkdirSync(bin);
  const linked = new Set();
  for (const directory of process.env.PATH.split(delimiter).filter(fs.existsSync)) {
    for (const name of fs.readdirSync(directory)) {
      if (/^(cargo|rust|duet)/.test(name) || linked.has(name)) continue;
      linked.add(name);
      fs.symlinkSync(join(directory, name), join(bin, name));
    }
  }
  const foreign = /^(CARGO|RUST|DUET_|OPENAI_|NODE_TEST|PYTHONPATH)/;
  const kept = Object.entries(process.env).filter(([name]) => !foreign.test(name));
  return { ...Object.fromEntries(kept), PATH: bin, PACKAGES: DUET_TEST_PACKAGES, PORT: "0" };
}

/** Starts `duet dev`. */
function startDev(duet, options) {
  const stdio = ["ignore", "pipe", "inherit"];
  const child = spawn(duet, ["dev", ...DUET_TEST_PORTS.split(" ")], { ...options, stdio });
  const [lines, events, exited] = [[], new EventEmitter(), once(child, "exit")];
  createInterface(child.stdout).on("line", (line) => {
    console.log(line);
    lines.push(line);
    events.emit("line");
  });
  /** Waits until each pattern has matched a new line, and returns the match of the first. */
  async function prints(...patterns) {
    const [signal, matches] = [AbortSignal.timeout(WAIT_MAX_MS), patterns.map(() => null)];
    while (matches.includes(null)) {
      if (lines.length === 0) await once(events, "line", { signal });
      const line = lines.shift();
      patterns.forEach((pattern, at) => (matches[at] ??= line.match(pattern)));
    }
    return matches[0];
  }
  return { child, exited, prints };
}

async function logIn(browser, url, user) {
  const page = await browser.newPage();
  page.setDefaultTimeout(WAIT_MAX_MS);
  await page.goto(url);
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill("correct horse");
  await page.keyboard.press("Enter");
  await page.getByRole("status").getByText("Live").waitFor();
  return page;
}

async function send(page, text) {
  await page.getByLabel("Message").fill(text);
  await page.getByRole("button", { name: "Send" }).click();
}

function answered(page, text) {
  const answer = page.locator(".answer:last-of-type[aria-busy=false]");
  return answer.getByText(text, { exact: true }).waitFor();
}

async function approve(page, title) {
  await page.getByRole("button", { name: "Approve" }).click();
  await answered(page, "It is on your list.");
  await page.getByLabel("To do").getByText(title, { exact: true }).waitFor();
}

/** Asks a question, and checks that the page shows parts of the answer before all of it. */
async function assertStreams(page) {
  const question = Array.from({ length: 60 }, (_, at) => `word${at}`).join(" ");
  await page.evaluate(() => {
    window.shown = new Set();
    const record = () => window.shown.add(document.querySelector(".answer p")?.textContent ?? "");
    const changes = { subtree: true, childList: true, characterData: true };
    new MutationObserver(record).observe(document.body, changes);
  });
  await send(page, question);
  const whole = ECHO + question;
  await answered(page, whole);
  const shown = await page.evaluate(() => [...window.shown]);
  const parts = shown.filter((text) => text !== "" && text !== whole && whole.startsWith(text));
  assert(parts.length >= 2, `the answer came at once: ${shown.join("\n")}`);
}

function replaceIn(path, old, text) {
  const before = fs.readFileSync(path, "utf8");
  assert(before.includes(old), `${path} lacks ${old}`);
  fs.writeFileSync(path, before.replace(old, text));
}

function migration(copy) {
  return `ALTER TABLE chat.todos ADD COLUMN task TEXT;
    ${copy};
    ALTER TABLE chat.todos DROP COLUMN title;`;
}

/** Checks that a project has Duet's packages, and the guides that its AGENTS.md names. */
function assertSelfContained(app) {
  const read = (name) => fs.readFileSync(join(app, name), "utf8");
  const { packages } = JSON.parse(read("package-lock.json"));
  const own = Object.keys(packages).filter((path) => /\/duetdb[^/]*$/.test(path));
  assert(own.length > 0);
  for (const path of own) assert.match(packages[path].resolved, /^file:vendor\//);
  for (const guide of read("AGENTS.md").match(/node_modules\/[^`]+\.md/g)) read(guide);
}

/** Returns the ids of the processes that run in a directory. */
function processesIn(directory) {
  return fs.readdirSync("/proc").filter((pid) => {
    try {
      return fs.readlinkSync(`/proc/${pid}/cwd`) === directory;
    } catch {
      return false;
    }
  });
}

for (const [language, steps] of Object.entries(LANGUAGES)) {
  test(`a project in ${language}`, async (t) => {
    const home = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "duet-project-")));
    const [empty, app] = [join(home, "empty"), join(home, "clones", "of", "app")];
    const env = environment(join(home, "bin"));
    const shell = (cwd, script) => execFileSync("sh", ["-ec", script], { cwd, env }).toString();
    const sql = (text) => JSON.parse(shell(app, `${steps.duet} sql --format json -c "${text}"`));
    const browser = await launchBrowser();
    const running = [];
    t.after(async () => {
      await browser.close();
      for (const { child } of running) child.kill();
      await Promise.all(running.map(({ exited }) => exited));
      fs.rmSync(home, { recursive: true });
    });

    fs.mkdirSync(empty);
    assert.equal(shell(empty, "command -v cargo || command -v rustc || true"), "");
    const printed = shell(empty, steps.init);
    const readme = fs.readFileSync(join(empty, "app", "README.md"), "utf8");
    const [copy, install] = readme.split("```\n").filter((_, at) => at % 2 === 1);
    assert(printed.replaceAll("\n    ", "\n").endsWith(copy + install), printed);
    shell(join(empty, "app"), copy.replaceAll("DIST", '"$PACKAGES"'));
    shell(join(empty, "app"), "npm install --package-lock-only && git init -q");
    // Git would take long to compress the server, so this moves the files that it would keep.
    const kept = shell(join(empty, "app"), "git ls-files --others --exclude-standard");
    for (const path of kept.trim().split("\n")) {
      fs.mkdirSync(dirname(join(app, path)), { recursive: true });
      fs.renameSync(join(empty, "app", path), join(app, path));
    }
    fs.rmSync(empty, { recursive: true });
    // The last line starts `duet dev`.
    shell(app, install.replace(/.*\n$/, ""));
    assertSelfContained(app);
    const dev = startDev(join(app, steps.duet), { cwd: app, env });
    running.push(dev);
    const pageStarts = async (...also) => (await dev.prints(/^\[page\] Open (\S+)/, ...also))[1];
    let url = await pageStarts();

    for (const user of USERS) {
      const page = await logIn(browser, url, user);
      if (user === "alice") await assertStreams(page);
      await send(page, `todo: Milk for ${user}`);
      await approve(page, `Milk for ${user}`);
      if (user === "alice") {
        await send(page, "todo: Tea for alice");
        await page.getByRole("button", { name: "Approve" }).waitFor();
      }
      await page.close();
    }

    // The first attempt would erase the titles of all three users.
    const file = join(app, "migrations", "0006_task.sql");
    const update = "UPDATE chat.todos SET task = upper(title)";
    fs.writeFileSync(file, migration(update));
    await dev.prints(/^error: migrations\/0006_task.sql:2: .*EVERY USER/);
    fs.writeFileSync(file, migration(`EXECUTE AS EVERY USER (${update})`));
    await dev.prints(/^applied migrations\/0006_task.sql/);
    await pageStarts(/^up to date/);
    assert.match(fs.readFileSync(join(app, steps.types), "utf8"), /\btask\b/);

    replaceIn(join(app, "page", "chat.tsx"), "todo.title", "todo.task");
    url = await pageStarts();
    replaceIn(join(app, steps.agent), "chat.todos (title)", "chat.todos (task)");
    const restart = new RegExp(`^restarting worker: ${steps.agent} has changed`);
    // In TypeScript, the page watches the agent's directory too.
    if (language === "typescript") url = await pageStarts(restart);
    else await dev.prints(restart);

    for (const user of USERS) {
      const page = await logIn(browser, url, user);
      const expected = [`MILK FOR ${user.toUpperCase()}`];
      if (user === "alice") {
        await approve(page, "Tea for alice");
        expected.push("Tea for alice");
      }
      await page.getByLabel("To do").getByText(expected[0], { exact: true }).waitFor();
      const ofUser = (query) => sql(`EXECUTE AS USER '${user}' (${query})`);
      const tasks = ofUser("SELECT task FROM chat.todos ORDER BY id").map(({ task }) => task);
      assert.deepEqual(tasks, expected);
      const messages = ofUser("SELECT id FROM chat.messages WHERE error IS NULL");
      assert.equal(messages.length, user === "alice" ? 6 : 2);
      await page.close();
    }

    assert.notDeepEqual(processesIn(app), []);
    dev.child.kill("SIGINT");
    assert.deepEqual(await dev.exited, [0, null]);
    assert.deepEqual(processesIn(app), []);
  });
}
