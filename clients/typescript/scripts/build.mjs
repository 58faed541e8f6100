// Compiles src into dist. The code of each thread of the worker becomes a string in a module, because
// the bundler of an application would leave a separate file behind.
import { spawnSync } from "node:child_process";
import { readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, relative, sep } from "node:path";
import { buildSync } from "esbuild";

for (const folder of ["dist", "build"]) rmSync(folder, { recursive: true, force: true });
if (spawnSync("tsc", { shell: true, stdio: "inherit" }).status !== 0) process.exit(1);

const sources = Object.entries({ threadSource: "main", handlerSource: "handler", reaperSource: "reaper" });
const lines = sources.map(([name, entry]) => {
  const entryPoints = [`dist/worker/thread/${entry}.js`];
  const [{ text }] = buildSync({
    entryPoints,
    bundle: true,
    platform: "node",
    format: "cjs",
    write: false,
  }).outputFiles;
  return `export const ${name} = ${JSON.stringify(text)};\n`;
});
writeFileSync("dist/worker/thread-source.js", lines.join(""));
rmSync("dist/worker/thread", { recursive: true });

// The CommonJS build is for tools with a loader of their own, such as Jest. It comes last, and has all of dist.
const files = readdirSync("dist", { recursive: true });
const { warnings } = buildSync({
  entryPoints: files.filter((file) => file.endsWith(".js")).map((file) => `dist/${file}`),
  outdir: "dist/cjs",
  platform: "node",
  format: "cjs",
});
if (warnings.length > 0) process.exit(1); // such as for import.meta
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs", "sideEffects": false }\n');

// Both builds have the same declarations, or a Kelpie of one would not fit a Worker of the other.
// An ES module can import CommonJS declarations with any compiler, but not the other way round.
for (const file of files.filter((name) => name.endsWith(".d.ts"))) {
  renameSync(`dist/${file}`, `dist/cjs/${file}`);
  const target = relative(dirname(file), `cjs/${file.replace(/\.d\.ts$/, ".js")}`).replaceAll(sep, "/");
  writeFileSync(`dist/${file}`, `export * from "./${target}";\n`);
}
