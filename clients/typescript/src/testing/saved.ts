// Stores the saved values and signals of one job in a TestKelpie, in place of a node and Redis.
//
// It enforces the same limits as a node. For example, a handler that saves 65 KiB is rejected in a unit test as it
// would be in production.

import { parseJson } from "../json.js";
import { roomFault } from "../worker/room.js";
import type { Stored, Write } from "../worker/saved.js";

/** @internal The values and signals of a job as JSON, and the names of the signals that it waits for. */
export class SavedMemory {
  readonly values = new Map<string, string>();
  readonly signals = new Map<string, string>();
  readonly waits = new Set<string>();
  readonly #dropped = new Set<string>();
  /** The last attempt whose save was dropped to simulate a crash. Nothing else that this attempt does counts. */
  droppedIn: object | undefined;

  /**
   * Reports whether the option `twice` drops this save, to simulate a crash just before it. The first save of each
   * name is dropped, and so are all later saves of the same attempt.
   */
  drops(name: string, attempt: object): boolean {
    if (this.droppedIn !== attempt && !this.#dropped.has(name)) {
      this.#dropped.add(name);
      this.droppedIn = attempt;
    }
    return this.droppedIn === attempt;
  }

  /** Returns the values, signals and waits in the form of a node's reply. */
  read(): Stored {
    const saved = parseAll([...this.values, ...this.signals]);
    return { saved, signals: [...this.signals.keys()], waits: [...this.waits] };
  }

  /** Stores a value, or returns the reason why a node would reject it. */
  save({ name, text }: Write): string | undefined {
    if (this.signals.has(name) || this.waits.has(name)) return `the name ${name} is used for both a value and a signal`;
    return this.#put(this.values, name, text);
  }

  /** Stores a signal and ends the wait for it, or returns the reason why a node would reject it. */
  signal(name: string, text: string): string | undefined {
    const refusal = this.#put(this.signals, name, text);
    if (!refusal) this.waits.delete(name);
    return refusal;
  }

  #put(texts: Map<string, string>, name: string, text: string): string | undefined {
    const names = [...this.values.keys(), ...this.signals.keys(), ...this.waits];
    const refusal = roomFault(new Map(texts).set(name, text), names);
    if (!refusal) texts.set(name, text);
    return refusal;
  }
}

/** @internal */
export function parseAll(texts: Iterable<[name: string, text: string]>): Record<string, unknown> {
  return Object.fromEntries([...texts].map(([name, text]) => [name, parseJson(text)]));
}
