// Checks the module of `duet types typescript` with tsc, against the rows that really arrive.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { fileURLToPath } from "node:url";

import { Client } from "duetdb";

import { URLS } from "../../typescript/test/harness.js";

const MODULES = fileURLToPath(new URL("../../../node_modules", import.meta.url));
const run = promisify(execFile);

async function generate(...options) {
  return (await run(process.env.DUET_BIN, ["types", "typescript", ...options])).stdout;
}

/** Returns an expression with this value. */
function source(value) {
  if (typeof value === "bigint") return `${value}n`;
  if (value instanceof Date || value instanceof Uint8Array) {
    return `new ${value.constructor.name}(0)`;
  }
  if (Array.isArray(value)) return `[${value.map(source)}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  return `{${Object.entries(value).map(([key, cell]) => `${source(key)}: ${source(cell)}`)}}`;
}

/** Returns the rows of `every` from a query, from live rows and from jobs. */
async function arriving(namespace, vectors) {
  const db = new Client(URLS, { namespace, vectors });
  const { rows } = await db.sql("SELECT * FROM every");
  for await (const live of db.live("every")) {
    rows.push(...live);
    break;
  }
  await db.worker("changes", vectors, (job) => void rows.push(job.row)).runUntilIdle();
  assert.equal(rows.length, 6);
  return rows;
}

const program = (prefix) => String.raw`
import type { Client, FileCell, Job, Signal } from "duetdb";
import type * as numbers from "./numbers.mjs";
import type * as strings from "./strings.mjs";
import type * as all from "./all.mjs";

type Every = all.${prefix}EveryRow;
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? 1 : 0;
export const exact: 1[] = [] as [
  Same<Every["id"], number>,
  Same<Every["amount"], bigint>,
  Same<Every["datetime"], Date | null>,
  Same<Every["texts"], (string | null)[]>,
  Same<Every["grid"], (number | null)[][] | null>,
  Same<Every["picture"], FileCell | null>,
  Same<Every["mood"], "ok" | 'it\'s "so" \\ */' | "two\nlines\u2028 😀" | null>,
  Same<keyof all.${prefix}OddNamesRow2, "other">,
][number][];

export async function race(job: Job): Promise<[Signal?, undefined?, unknown[]?]> {
  const children = [{ name: "a" }];
  const members = { ok: { signal: "ok" }, late: { seconds: 1 }, done: { children } };
  // @ts-expect-error A member describes a wait.
  await job.race("r", { late: job.sleep(1) });
  const { name, value } = await job.race("r", members);
  return name === "ok" ? [value] : name === "late" ? [undefined, value] : [, , value];
}

export async function read(db: Client): Promise<Every[]> {
  db.worker("changes", "group", (job: Job<Every>) => job.write("", [job.row.amount + 1n]));
  for await (const rows of db.live<Every>("every")) return [...rows];
  return (await db.sql<Every>("SELECT * FROM every")).rows;
}
`;

test("generated_types_match_the_rows", async (t) => {
  const ns = `t${randomBytes(4).toString("hex")}`;
  const prefix = `T${ns.slice(1)}`;
  const db = new Client(URLS, { namespace: ns });
  const schema = await readFile(new URL("../types.sql", import.meta.url), "utf8");
  await db.sql(`CREATE NAMESPACE ${ns}; ${schema}`);
  await db.sql("INSERT INTO every (id, file, picture) VALUES (1, FILE('a'), FILE('b'))", [], {
    files: { a: new Blob(["a"]), b: new Blob(["b"]) },
  });
  await db.sql("INSERT INTO every (id, big, mood, bigs) VALUES (2, NULL, NULL, NULL)");
  const checks = [
    ["strings", "Summary", (await db.sql("SELECT * FROM summary")).rows],
    ["strings", "OddNames", (await db.sql('SELECT * FROM "odd names"')).rows],
    ["strings", "Every", await arriving(ns, "strings")],
    ["numbers", "Every", await arriving(ns, "numbers")],
  ].map(([module, name, rows]) => `${source(rows)} satisfies ${module}.${prefix}${name}Row[];\n`);
  const files = {
    "all.mts": await generate(),
    "strings.mts": await generate(ns),
    "numbers.mts": await generate(`${ns}.every`, "--vectors", "numbers"),
    "program.mts": program(prefix) + checks.join(""),
  };
  assert.doesNotMatch(files["all.mts"], /"(system|pg_catalog|information_schema)\./);

  const cwd = await mkdtemp(join(tmpdir(), "duet-types-"));
  t.after(() => rm(cwd, { recursive: true }));
  await symlink(MODULES, join(cwd, "node_modules"));
  for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, name), text);
  const options = "--strict --noEmit --noUnusedLocals --skipLibCheck --module nodenext".split(" ");
  await run(join(MODULES, ".bin/tsc"), [...options, "program.mts"], { cwd }).catch((error) =>
    assert.fail(error.stdout || error),
  );
});
