// A program for the TypeScript SDK of 5024a059. It must keep working, so never change it.
// A page runs in a browser without `isWellFormed` and `toWellFormed`.

import assert from "node:assert/strict";
import { runInNewContext } from "node:vm";

import { build } from "esbuild";

const contents = `
  import { Client } from "duetdb";

  const db = new Client(env.DUET_URL, { user: env.DUET_USER, password: env.DUET_PASSWORD });
  globalThis.result = db.sql("SELECT $1 || ($2::json ->> 'a') AS text", ["Hi ", { a: "😀" }]);`;
const stdin = { contents, resolveDir: process.cwd() };
const { outputFiles } = await build({ stdin, bundle: true, write: false });

// Node's own fetch needs the two methods, so the page gets another realm.
const web = { fetch, Headers, Blob, FormData, URL, URLSearchParams, TextDecoder, TextEncoder };
const timers = { setTimeout, clearTimeout, setInterval, clearInterval, performance };
const { rows } = await runInNewContext(
  `delete String.prototype.isWellFormed;
   delete String.prototype.toWellFormed;
   ${outputFiles[0]?.text};
   result`,
  { ...web, ...timers, AbortController, AbortSignal, crypto, env: process.env },
);
assert.equal(rows[0].text, "Hi 😀");
