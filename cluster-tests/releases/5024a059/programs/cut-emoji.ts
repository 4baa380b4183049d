// A program for the TypeScript SDK of 5024a059. It must keep working, so never change it.
// JSON parameters have a text that was cut within an emoji.

import assert from "node:assert/strict";

import { Client, json } from "duetdb";

const db = new Client();
await db.sql("CREATE NAMESPACE cut; CREATE TABLE cut.previews (a JSON, b JSON, c JSON[])");
const text = "Hi 😀".slice(0, 4);
const {
  rows: [row],
} = await db.sql<{ a: object; b: string[]; c: [{ text: string }] }>(
  "INSERT INTO cut.previews VALUES ($1, $2, $3) RETURNING *",
  [{ text }, json([text]), [{ text }]],
);
assert.deepEqual([row?.a, row?.b], [{ text }, [text]]);
assert.match(row?.c[0].text ?? "", /^Hi .$/);
