// Compiles src into dist. The code of the worker's thread becomes one string in a module, because
// the bundler of an application would leave a separate file behind.
import { spawnSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

for (const folder of ["dist", "build"]) rmSync(folder, { recursive: true, force: true });
if (spawnSync("tsc", { shell: true, stdio: "inherit" }).status !== 0) process.exit(1);

const [thread] = buildSync({
  entryPoints: ["dist/worker/thread/main.js"],
  bundle: true,
  platform: "node",
  format: "cjs",
  write: false,
}).outputFiles;
writeFileSync("dist/worker/thread-source.js", `export const threadSource = ${JSON.stringify(thread.text)};\n`);
rmSync("dist/worker/thread", { recursive: true });
