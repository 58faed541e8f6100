// These files take the place of your database.
import { randomUUID } from "node:crypto";
import { mkdir, readdir, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";

const root = process.env.KELPIE_CHAOS_DIR ?? "data";

/** Creates or replaces a file in one step, so that a crash leaves no half of it. */
export async function write(folder: string, name: string, text: string): Promise<void> {
  await mkdir(join(root, folder), { recursive: true });
  const draft = join(root, `draft-${randomUUID()}`);
  await writeFile(draft, text, { flush: true });
  await rename(draft, join(root, folder, name));
}

export async function list(folder: string): Promise<string[]> {
  await mkdir(join(root, folder), { recursive: true });
  return readdir(join(root, folder));
}

/** Returns the valid code of an order: the one that was written with the highest fence. */
export async function codeOf(order: number): Promise<string | undefined> {
  const [name] = (await list(`tickets/${order}`)).sort((a, b) => Number(b) - Number(a));
  return name && readFile(join(root, `tickets/${order}`, name), "utf8");
}
