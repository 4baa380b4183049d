// Serves the page. It has no backend of its own: the browser talks to the nodes.

import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";

import { findIssuer } from "./issuer.js";
import type { Config } from "./shared.js";

const page = (name: string): string => fileURLToPath(new URL(`../page/${name}`, import.meta.url));

async function bundle(name: string): Promise<string> {
  const options = { bundle: true, minify: true, format: "esm", write: false } as const;
  const { outputFiles } = await build({ ...options, entryPoints: [page(name)] });
  return outputFiles[0]?.text ?? "";
}

/** Returns the policy that lets the page reach only its server, the nodes and the provider. */
function securityPolicy({ nodes, issuer }: Config): string {
  const servers = issuer ? [...nodes, new URL(issuer.metadata.token_endpoint).origin] : nodes;
  return [
    "default-src 'self'",
    "img-src blob: data:",
    `connect-src 'self' data: ${servers.join(" ")}`,
    "base-uri 'none'",
    "frame-ancestors 'none'",
  ].join("; ");
}

/** Serves the page whose script is `entry` at the port `PORT`, and returns its URL. */
export async function serveSite(entry: string, settings: Config): Promise<string> {
  const config = { ...settings, issuer: await findIssuer() };
  const files = new Map<string, [type: string, content: string]>([
    ["/", ["text/html", await readFile(page("index.html"), "utf8")]],
    ["/style.css", ["text/css", await bundle("style.css")]],
    ["/main.js", ["text/javascript", await bundle(entry)]],
    ["/config.json", ["application/json", JSON.stringify(config)]],
  ]);
  const headers = {
    "Content-Security-Policy": securityPolicy(config),
    "Referrer-Policy": "no-referrer",
    // Otherwise a browser may look up the host of a model's link before anybody clicks it.
    "X-DNS-Prefetch-Control": "off",
  };
  const server = createServer((request, response) => {
    const file = files.get(request.url?.split("?")[0] ?? "");
    const type = `${file?.[0] ?? "text/plain"}; charset=utf-8`;
    response.writeHead(file ? 200 : 404, { ...headers, "Content-Type": type });
    response.end(file?.[1] ?? "not found");
  });
  await once(server.listen(Number(process.env.PORT ?? 3000), "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}
