// A node leases only one attempt of a job at a time, and only one job of an ordered group. This file calls jobs
// that exclude each other in this way *rivals*. If a job arrives while its rival still runs here, the rival has
// lost its lease. The worker must then stop the rival's handler before it starts the new job.

import type { LeasedJob } from "./protocol.js";

/**
 * Finds the rivals of a new job among the running jobs.
 *
 * Its Map has hashes as keys, and not ids. V8 copies each string that is used as a key into a table that only a
 * full garbage collection clears, which would take a tenth of the worker's time for a short job.
 */
export class Rivals<Entry extends { leased: LeasedJob }> {
  #byHash = new Map<number, Entry[]>();

  add(entry: Entry): void {
    const hash = hashOf(entry.leased);
    this.#byHash.set(hash, [...(this.#byHash.get(hash) ?? []), entry]);
  }

  delete(entry: Entry): void {
    const hash = hashOf(entry.leased);
    const others = this.#byHash.get(hash)?.filter((other) => other !== entry) ?? [];
    if (others.length > 0) this.#byHash.set(hash, others);
    else this.#byHash.delete(hash);
    // In V8 the discarded tables of an old Map keep its later entries alive until a full collection.
    if (this.#byHash.size === 0) this.#byHash = new Map();
  }

  of(job: LeasedJob): Entry[] {
    return this.#byHash.get(hashOf(job))?.filter((other) => areRivals(job, other.leased)) ?? [];
  }
}

function areRivals(a: LeasedJob, b: LeasedJob): boolean {
  return a.queue === b.queue && isOrdered(a) === isOrdered(b) && nameOf(a) === nameOf(b);
}

function isOrdered({ order }: LeasedJob): boolean {
  return order !== undefined;
}

/** Returns the name that rivals share. */
function nameOf(job: LeasedJob): string {
  return isOrdered(job) ? (job.group ?? "") : job.id;
}

/** Returns the same number for rivals. Other jobs rarely share it. */
function hashOf(job: LeasedJob): number {
  const name = nameOf(job);
  let hash = 0;
  for (let i = 0; i < name.length; i++) hash = (Math.imul(hash, 31) + name.charCodeAt(i)) | 0;
  return hash;
}
