// Bounds the waits for the running functions of once. A caller that has lost its context does not count as
// nested, and would wait for its own parent. So a wait ends when the oldest function has run longer than a
// step may. The parent then needs time for the rest of its work, so the attempt asks its node for extra time.

import { isHalfOver, longestStep, type Timing } from "./move.js";
import type { OpenCalls } from "./open-calls.js";
import type { SavedValues } from "./saved-values.js";

const lastPart = 0.1; // of the timeout
const lookEvery = 250; // a stop shortens a wait, and does not wake it

/** @internal Each method says whether the wait ends in vain. If not, it first waits until that may have changed. */
export class Patience {
  readonly #open: OpenCalls;
  readonly #values: SavedValues;

  constructor(open: OpenCalls, values: SavedValues) {
    this.#open = open;
    this.#values = values;
  }

  async endsForOnce(timing: Timing): Promise<boolean> {
    const left = this.#left(timing, longestStep(timing));
    if (left > 0) await this.#wait(timing, left);
    else if (this.mayAskForTime(timing)) await this.#values.askForTime();
    return left <= 0;
  }

  /**
   * A wait for a signal ends the attempt, which may disturb a function that is only slow. So it also holds out
   * until the last part of the timeout. A once that still waits has its own bound.
   */
  async endsForWait(timing: Timing): Promise<boolean> {
    const { onces, running } = this.#open;
    const left = this.#left(timing, timing.timeout / 2);
    if (left <= 0 && untilLastPart(timing) <= 0 && onces.size === running.size) return true;
    await this.#wait(timing, left);
    return false;
  }

  mayAskForTime(timing: Timing): boolean {
    return this.#values.mayAskForTime && isHalfOver(timing);
  }

  #left({ age }: Timing, step: number): number {
    return Math.min(age, ...this.#open.running.values()) + step - age;
  }

  #wait(timing: Timing, left: number): Promise<void> {
    if (timing.timeout === Infinity) return this.#open.nextChange(undefined);
    const rest = untilLastPart(timing);
    if (left > 0 && rest <= 0 && this.mayAskForTime(timing)) return this.#values.askForTime();
    return this.#open.nextChange(Math.min(...[left, rest, lookEvery].filter((time) => time > 0)));
  }
}

function untilLastPart({ age, timeout, renewedAt }: Timing): number {
  return renewedAt + timeout * (1 - lastPart) - age;
}
