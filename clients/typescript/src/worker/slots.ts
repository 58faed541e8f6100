import { after } from "../duration.js";
import type { Handlers } from "./handlers.js";
import type { Attempt, StopReason } from "./job.js";
import { interrupted, released, withHold } from "./outcome.js";
import type { Outcome } from "./protocol.js";
import type { Settings } from "./settings.js";

interface Slot {
  job: Attempt;
  /** Queue and id. */
  key: string;
  started: boolean;
  /** A newer attempt of the same job, which starts after this one. */
  next: Slot | undefined;
  stuckTimer: NodeJS.Timeout | undefined;
  stuck: boolean;
}

export interface SlotEvents {
  /** The slot of this lease is free. */
  ended(lease: string, outcome: Outcome): void;
  allStuck(): void;
}

/** The attempts of a worker. Each takes a slot from its arrival until its handler returns. */
export class Slots {
  #byLease = new Map<string, Slot>();
  #running = new Map<string, Slot>(); // by key
  readonly #handlers: Handlers;
  readonly #settings: Settings;
  readonly #events: SlotEvents;
  #suspects = 0;

  constructor(handlers: Handlers, settings: Settings, events: SlotEvents) {
    this.#handlers = handlers;
    this.#settings = settings;
    this.#events = events;
  }

  get taken(): number {
    return this.#byLease.size;
  }

  get hasSuspect(): boolean {
    return this.#suspects > 0;
  }

  /** Gives a job a slot. It can be stopped from now on. */
  reserve(job: Attempt): void {
    const key = `${job.queue} ${job.id}`;
    this.#byLease.set(job.lease, { job, key, started: false, next: undefined, stuckTimer: undefined, stuck: false });
    if (job.suspect) this.#suspects++;
  }

  /** Starts a job that still has its slot, or queues it behind an older attempt of the same job. */
  start(lease: string): void {
    const slot = this.#byLease.get(lease);
    if (!slot) return;
    const older = this.#running.get(slot.key);
    if (older) {
      if (older.next) this.stop(older.next.job.lease, "lost");
      older.next = slot;
      this.stop(older.job.lease, "lost");
      this.#checkStuck();
      return;
    }
    slot.started = true;
    this.#running.set(slot.key, slot);
    void this.#handlers.run(slot.job).then((outcome) => {
      this.#running.delete(slot.key);
      this.#free(slot, outcome);
      if (slot.next) this.start(slot.next.job.lease);
    });
  }

  /** Stops a handler, or releases a job that has not started. */
  stop(lease: string, reason: StopReason): void {
    const slot = this.#byLease.get(lease);
    if (!slot || slot.job.stopped) return;
    if (!slot.started) {
      this.#free(slot, released);
      return;
    }
    const { stuckTimeout, logger } = this.#settings;
    slot.stuckTimer = after(stuckTimeout, () => {
      slot.stuck = true;
      logger.error(`job ${slot.job.id} (${slot.job.kind}) is stuck: it has ignored job.signal for ${stuckTimeout} ms`);
      this.#checkStuck();
    });
    slot.job.stop(reason);
  }

  releaseUnstarted(): void {
    for (const slot of this.#byLease.values()) if (!slot.started) this.#free(slot, released);
  }

  stopAll(): void {
    for (const lease of this.#byLease.keys()) this.stop(lease, "shutdown");
  }

  /** Gives up the jobs of stopped handlers that still run. */
  abandon(): void {
    for (const slot of this.#byLease.values()) this.#free(slot, interrupted(slot.job));
  }

  #free(slot: Slot, outcome: Outcome): void {
    if (!this.#byLease.delete(slot.job.lease)) return;
    if (this.#byLease.size === 0) {
      // In V8 the discarded tables of an old Map keep its later entries alive until a full collection.
      this.#byLease = new Map();
      this.#running = new Map();
    }
    if (slot.job.suspect) this.#suspects--;
    clearTimeout(slot.stuckTimer);
    this.#events.ended(slot.job.lease, withHold(slot.job, outcome));
  }

  /** A slot that waits behind a stuck handler is stuck too. */
  #checkStuck(): void {
    const stuck = [...this.#byLease.values()].filter((slot) => this.#running.get(slot.key)?.stuck);
    if (stuck.length >= this.#settings.concurrency) this.#events.allStuck();
  }
}
