// Serves the page. It has no backend of its own: the browser talks to the nodes.

import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";

import type { Config } from "./shared.js";

/** Serves the page whose script is `entry` at the port `PORT`, and returns its URL. */
export async function serveSite(entry: string, config: Config): Promise<string> {
  const page = (name: string): string => fileURLToPath(new URL(`../page/${name}`, import.meta.url));
  const options = { bundle: true, minify: true, format: "esm", write: false } as const;
  const { outputFiles } = await build({ ...options, entryPoints: [page(entry)] });
  const files = new Map<string, [type: string, content: string]>([
    ["/", ["text/html", await readFile(page("index.html"), "utf8")]],
    ["/style.css", ["text/css", await readFile(page("style.css"), "utf8")]],
    ["/main.js", ["text/javascript", outputFiles[0]?.text ?? ""]],
    ["/config.json", ["application/json", JSON.stringify(config)]],
  ]);
  const nodes = config.nodes.join(" ");
  const policy = `default-src 'self'; img-src blob: data:; connect-src 'self' data: ${nodes}`;
  const server = createServer((request, response) => {
    const file = files.get(request.url?.split("?")[0] ?? "");
    response.writeHead(file ? 200 : 404, {
      "Content-Type": `${file?.[0] ?? "text/plain"}; charset=utf-8`,
      "Content-Security-Policy": policy,
    });
    response.end(file?.[1] ?? "not found");
  });
  await once(server.listen(Number(process.env.PORT ?? 3000), "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}
