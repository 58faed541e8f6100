import { parseJson } from "../json.js";
import { roomFault } from "../worker/room.js";
import type { Stored, Write } from "../worker/saved.js";

/** @internal The values, signals and open waits of a job in a TestKelpie. Values and signals are JSON. */
export class SavedMemory {
  readonly values = new Map<string, string>();
  readonly signals = new Map<string, string>();
  readonly waits = new Set<string>();
  readonly #dropped = new Set<string>();
  /** The last attempt that has lost a save. Nothing more of it counts. */
  droppedIn: object | undefined;

  /** Says whether the option twice loses this save: the first of each name, and all later ones of that attempt. */
  drops(name: string, attempt: object): boolean {
    if (this.droppedIn !== attempt && !this.#dropped.has(name)) {
      this.#dropped.add(name);
      this.droppedIn = attempt;
    }
    return this.droppedIn === attempt;
  }

  read(): Stored {
    const saved = parseAll([...this.values, ...this.signals]);
    return { saved, signals: [...this.signals.keys()], waits: [...this.waits] };
  }

  /** Returns why a node would refuse the value. */
  save({ name, text }: Write): string | undefined {
    if (this.signals.has(name) || this.waits.has(name)) return `the name ${name} is used for both a value and a signal`;
    return this.#put(this.values, name, text);
  }

  /** Returns why a node would refuse the signal. */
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
