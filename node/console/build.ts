// Writes the files in `built`, which the server includes. With --check, it only compares them.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";

import { build } from "esbuild";

/** Returns the licenses of the packages that contain these files. */
function licenses(inputs: string[]): string {
  const directories = inputs.map((path) => /.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0]);
  const packages = [...new Set(directories)].filter((path) => path !== undefined).sort();
  const texts = packages.map((directory) => {
    const file = readdirSync(directory).find((name) => /^licen[cs]e/i.test(name));
    if (!file) throw new Error(`${directory} has no license`);
    const name = directory.split("node_modules/").at(-1);
    return `# ${name}\n\n${readFileSync(join(directory, file), "utf8").trim()}\n`;
  });
  return texts.join("\n");
}

const { outputFiles, metafile } = await build({
  entryPoints: [
    { in: "src/main.tsx", out: "console" },
    { in: "src/style.css", out: "console" },
  ],
  outdir: "built",
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  legalComments: "none",
  metafile: true,
  write: false,
});
const files = new Map(outputFiles.map((file) => [basename(file.path), file.text]));
files.set("licenses.txt", licenses(Object.keys(metafile.inputs)));
for (const name of readdirSync("static")) files.set(name, readFileSync(`static/${name}`, "utf8"));

for (const [name, text] of files) {
  if (readFileSync(`built/${name}`, { encoding: "utf8", flag: "a+" }) === text) continue;
  if (process.argv.includes("--check")) {
    console.error(`node/console/built/${name} is outdated; run \`cargo xtask fix\``);
    process.exitCode = 1;
  } else writeFileSync(`built/${name}`, text);
}
