// Limits how long a yield or a signal wait is postponed for the running functions of `once`.
//
// Before a run ends, those functions may finish, so that they do not run twice. That can deadlock. Suppose the
// function of `once("pay")` waits for an event listener, which calls `once("receipt")`. If the emitter was started
// outside of "pay", the listener lacks the async context of "pay", so "receipt" is not recognized as nested. When
// a yield is due, "receipt" waits for "pay", and "pay" waits for "receipt".
//
// So the wait ends when the oldest running function has taken longer than a step may: half of the timeout. With a
// timeout of 100 s and "pay" started at 20 s, "receipt" starts at 70 s. "pay" then needs time for the rest of its
// work, so the attempt also asks its node to restart the timeout ("extra time").

import { isHalfOver, longestStep, type Timing } from "./move.js";
import type { OpenCalls } from "./open-calls.js";
import type { SavedValues } from "./saved-values.js";

/** The last tenth of the timeout. A wait that reaches it must ask for extra time, or give up. */
const lastPart = 0.1;
/** Milliseconds between two checks of a wait. A shutdown shortens the limit of a wait, but does not wake it. */
const lookEvery = 250;

/**
 * @internal Callers call `endsForOnce` or `endsForWait` in a loop. Each returns true if the caller must give up
 * waiting. Otherwise it sleeps until something may have changed, and returns false.
 */
export class Patience {
  readonly #open: OpenCalls;
  readonly #values: SavedValues;

  constructor(open: OpenCalls, values: SavedValues) {
    this.#open = open;
    this.#values = values;
  }

  /**
   * Reports whether a `once` must give up waiting and start, because the oldest running function has taken longer
   * than a step may. In that case it first asks for extra time, if the attempt may.
   */
  async endsForOnce(timing: Timing): Promise<boolean> {
    const left = this.#left(timing, longestStep(timing));
    if (left > 0) await this.#wait(timing, left);
    else if (this.mayAskForTime(timing)) await this.#values.askForTime();
    return left <= 0;
  }

  /**
   * Reports whether `waitFor` must give up waiting and end the run. That makes the running functions run again,
   * although they may only be slow. So `waitFor` holds out longer than a `once`: also until the last tenth of the
   * timeout.
   */
  async endsForWait(timing: Timing): Promise<boolean> {
    const { onces, running } = this.#open;
    const left = this.#left(timing, timing.timeout / 2);
    const isOverdue = left <= 0 && untilLastPart(timing) <= 0;
    // A once that has not started its function has its own limit, and may then unblock the running functions.
    const haveAllStarted = onces.size === running.size;
    if (isOverdue && haveAllStarted) return true;
    await this.#wait(timing, left);
    return false;
  }

  /** Reports whether to ask for extra time. A node grants it only after half of the timeout. */
  mayAskForTime(timing: Timing): boolean {
    return this.#values.mayAskForTime && isHalfOver(timing);
  }

  /** Returns the milliseconds until the oldest running function has run for `step` milliseconds. */
  #left({ age }: Timing, step: number): number {
    return Math.min(age, ...this.#open.running.values()) + step - age;
  }

  /**
   * Sleeps until a call ends, `left` milliseconds have passed, the last tenth of the timeout begins, or the next
   * check is due. If that tenth has begun and the wait has time left, it asks for extra time instead (if it may),
   * so that the job does not time out during the wait.
   */
  #wait(timing: Timing, left: number): Promise<void> {
    if (timing.timeout === Infinity) return this.#open.nextChange(undefined);
    const rest = untilLastPart(timing);
    if (left > 0 && rest <= 0 && this.mayAskForTime(timing)) return this.#values.askForTime();
    return this.#open.nextChange(Math.min(...[left, rest, lookEvery].filter((time) => time > 0)));
  }
}

/** Returns the milliseconds until the last tenth of the timeout begins, counting extra time. */
function untilLastPart({ age, timeout, renewedAt }: Timing): number {
  return renewedAt + timeout * (1 - lastPart) - age;
}
