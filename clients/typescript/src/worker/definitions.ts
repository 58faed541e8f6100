import { type JobOptions, jobFields } from "../options.js";
import type { Logger } from "./settings.js";

const longestHeader = 7500; // nginx refuses a header of over 8 KB

/**
 * Returns the header Kelpie-Definitions for a poll that names the kinds with these options, in this order. A node
 * then gives each job the attempts, timeout and backoff of its definition, unless the enqueue has chosen them.
 */
export function definitionsHeader(all: JobOptions[], logger: Logger): string {
  const indexes = new Map<string, number[]>();
  for (const [index, { maxAttempts, timeout, backoff }] of all.entries()) {
    const fields = JSON.stringify(jobFields({ maxAttempts, timeout, backoff }));
    if (fields !== "{}") indexes.set(fields, [...(indexes.get(fields) ?? []), index]);
  }
  let text = "";
  for (const [fields, kinds] of indexes) {
    const entry = JSON.stringify({ ...JSON.parse(fields), kinds });
    if (text.length + entry.length > longestHeader) {
      logger.warn("a poll has no room for the definitions of all kinds: split this worker");
      break;
    }
    text += `,${entry}`;
  }
  return text && `[${text.slice(1)}]`;
}
