// Warns of uses of `save`, `once` and `waitFor` that work, but probably not as the handler's author intended.
//
// For example, a loop calls `waitFor("tick", "1m")` to sleep in each round. A name has only one answer, so from
// the second round on the call returns immediately. The job's log gets that warning once, and not in each round.

import type { Attempt } from "./attempt.js";

/**
 * After this many saves in a run that has ended, the handler is assumed to swallow JobSuspended in a loop. A few
 * such saves are normal, because `finally` blocks and concurrent branches also save after a yield.
 */
const savesOfALoop = 100;

/** @internal The warnings of one attempt. Each warning is logged at most once for the same names. */
export class SavedWarnings {
  readonly #job: Attempt;
  readonly #given = new Set<string>();
  #lateSaves = 0;

  constructor(job: Attempt) {
    this.#job = job;
  }

  /** Warns that the result of a `once` is too large or not JSON. */
  notStored(name: string, why: string): void {
    const text = `the result of once ${name} cannot be stored, so a later attempt that uses it is dead: ${why}`;
    this.#give(`notStored ${name}`, text);
  }

  /** Warns that a `once` returns a placeholder, because an earlier attempt could not store the result. */
  gotPlaceholder(name: string): void {
    const text = `once ${name} returns a placeholder, because an earlier attempt could not store its result`;
    this.#give("gotPlaceholder", `${text}; any use of it makes the job dead`);
  }

  /** Warns that the `once` called `name` has given up waiting for `other`. It warns once for each `other`. */
  onceInVain(name: string, other: string): void {
    const inside = "if it is inside of that one, wrap its callback in AsyncResource.bind";
    const beside = "if not, keep each step below half of the timeout and of shutdownTimeout";
    const text = `once ${name} has waited in vain for once ${other}, and goes on; ${inside}; ${beside}`;
    this.#give("onceInVain", text, `onceInVain ${other}`);
  }

  /** Warns that a signal wait ends the run although the function of the `once` called `other` has not finished. */
  waitInVain(name: string, other: string): void {
    const result = "and ends the attempt, so that function may run again";
    const advice = "wait outside of once, and keep each step below half of the timeout";
    this.#give("waitInVain", `the wait for ${name} has waited in vain for once ${other}, ${result}; ${advice}`);
  }

  /** Warns that the handler waits again for a signal that has already been answered in this attempt. */
  waitedTwice(name: string): void {
    const advice = "use a new name, or save and Snooze for a loop that sleeps";
    this.#give("waitedTwice", `the attempt waits twice for ${name}, and gets the same answer at once; ${advice}`);
  }

  /** Warns that the handler waits for two signals concurrently, although a job can wait for only one. */
  secondWait(name: string, first: string): void {
    const rule = "a job waits for one name at a time";
    this.#give("secondWait", `the wait for ${name} began while the wait for ${first} was open; ${rule}`);
  }

  /** Warns of a signal wait inside the function of a `once`, which makes that function run again. */
  waitInOnce(name: string): void {
    const result = "so that function starts again after the wait; wait outside of it";
    this.#give("waitInOnce", `the wait for ${name} is inside the function of a once, ${result}`);
  }

  /** Counts a save after a yield or signal wait has ended the run, and warns at the 100th. */
  lateSave(): void {
    this.#lateSaves++;
    if (this.#lateSaves === savesOfALoop) this.wentOn();
  }

  /** Warns that the handler has caught JobSuspended and continued. */
  wentOn(): void {
    this.#give("wentOn", "the handler went on after a move or wait, so that work may run twice; let JobSuspended pass");
  }

  /** Logs a warning, unless this attempt has already logged one with the same key. */
  #give(topic: string, text: string, key = text): void {
    if (this.#given.has(key)) return;
    this.#given.add(key);
    this.#job.warn({ topic, text });
  }
}
