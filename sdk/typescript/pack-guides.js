// Writes the manual into the directory of the first argument, for the package. A link to a file that
// stays in the repository becomes its text. sdk/python/hatch_build.py does the same for Python.

import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const MANUAL = fileURLToPath(new URL("../../docs", import.meta.url));
/** Matches the pages for the contributors of Duet. */
const INTERNAL = /^(adr\/|testing[/.])/;
/** Matches code, which stays as it is, or a link with its text and its path. */
const CODE_OR_LINK = /```[^]*?```|`[^`]*`|!?\[((?:[^[\]`]|`[^`]*`)*)\]\(([^)#\s]*)[^)\s]*\)/g;

const target = process.argv[2];
const all = readdirSync(MANUAL, { recursive: true });
const pages = new Set(all.filter((path) => path.endsWith(".md") && !INTERNAL.test(path)));

rmSync(target, { recursive: true, force: true });
for (const page of pages) {
  const works = (path) => !path || path.includes("://") || pages.has(join(dirname(page), path));
  const source = readFileSync(join(MANUAL, page), "utf8");
  const packed = source.replace(CODE_OR_LINK, (whole, text, path) => (works(path) ? whole : text));
  mkdirSync(dirname(join(target, page)), { recursive: true });
  writeFileSync(join(target, page), packed);
}
