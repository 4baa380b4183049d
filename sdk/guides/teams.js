// Runs the programs of docs/teams.md. They turn the allow list on, so they need their own cluster.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { Client } from "duetdb";

import { called, mock, said, turnOf } from "../behaviours/typescript/mocks.js";
import { PASSWORD, URLS } from "../typescript/test/harness.js";

const GUIDE = readFileSync(new URL("../../docs/teams.md", import.meta.url), "utf8");

export function blocks(language) {
  const fences = GUIDE.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms"));
  return [...fences].map(([, code]) => code);
}

/** Runs a block with these variables, and returns its exports. */
function program(code, variables) {
  globalThis.variables = variables;
  const resolved = code.replace(/ from "(.*)";/g, (_, it) => ` from "${import.meta.resolve(it)}";`);
  const text = `const { ${Object.keys(variables)} } = globalThis.variables;\n${resolved}`;
  return import(`data:text/javascript,${encodeURIComponent(text)}`);
}

export const provider = { isDown: false };

/** Asks for the refund that a question such as "Refund 5" names, and then repeats its result. */
const model = mock((request) => {
  if (provider.isDown) throw new Error("the provider is down");
  const { content } = request.prompt.findLast(({ role }) => role === "user");
  const [, cents] = /^Refund (\d+)/.exec(content[0].text) ?? [];
  if (!cents) return said("Hello");
  if (turnOf(request) === 0) return called("refund", { cents: Number(cents) });
  return said(`Result: ${request.prompt.at(-1).content[0].output.value}`);
});

/** Returns the guide's programs, and a client for each user. These begin at different nodes. */
export async function startDesk() {
  const root = new Client(URLS);
  await root.sql(blocks("sql duet").join(""));
  const users = {};
  for (const [at, user] of ["ann", "mia", "zoe"].entries()) {
    await root.sql("CREATE USER $1 PASSWORD $2", [user, PASSWORD]);
    users[user] = new Client(URLS[at % URLS.length], { user, password: PASSWORD });
  }
  async function service(user) {
    const { key } = await root.request("/v1/api/auth/keys", { body: { user, name: "test" } });
    return new Client(URLS, { token: key });
  }
  await root.sql("CREATE USER mailer ROLE service");
  const [allow, work, webhook, ...others] = blocks("ts");
  assert.deepEqual(others, []);
  await program(allow, { db: root });
  const { worker } = await program(work, { db: await service("desk_agent"), model });
  const { receive } = await program(webhook, { db: await service("mailer") });
  async function refunds(cents) {
    const sql = "SELECT company, asked_by, approved_by FROM desk.refunds WHERE cents = $1";
    return (await root.sql(sql, [cents])).rows.map(Object.values);
  }
  return { root, ...users, worker, receive, refunds };
}
