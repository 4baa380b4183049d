// A program for the TypeScript SDK of 5024a059. It must keep working, so never change it.
// The SDK adds little to the bundle of a page with `useChat`, and a bundle needs no package `ai`.

import assert from "node:assert/strict";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { build } from "esbuild";

async function bytes(contents: string): Promise<number> {
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: process.cwd() },
    bundle: true,
    minify: true,
    format: "esm",
    external: ["react"],
    // The page and its binding use the same copy of the package.
    alias: { ai: "ai" },
    write: false,
  });
  return outputFiles[0]?.contents.length ?? NaN;
}

const CHAT = 'export { useChat } from "@ai-sdk/react";';
const DUET = 'export { Client } from "duetdb"; export { DuetChatTransport } from "duetdb/ai";';
const [alone, both] = [await bytes(CHAT), await bytes(CHAT + DUET)];
console.log(`the page has ${alone} bytes without the SDK, and ${both} with it`);
assert(both - alone < 150_000);

const resolveDir = mkdtempSync(join(tmpdir(), "duet-bundle-"));
process.on("exit", () => rmSync(resolveDir, { recursive: true }));
for (const name of ["duetdb/package.json", "duetdb/dist", "eventsource-parser"]) {
  const path = join("node_modules", name);
  cpSync(path, join(resolveDir, path), { recursive: true });
}
await build({ stdin: { contents: DUET, resolveDir }, bundle: true, format: "esm", write: false });
