import type { Attempt } from "./attempt.js";

/** Finally blocks and parallel branches also save after a move, so a few such saves prove no loop. */
const savesOfALoop = 100;

/** @internal The warnings of one attempt about save, once and waitFor. Each is given once for a name. */
export class SavedWarnings {
  readonly #job: Attempt;
  readonly #given = new Set<string>();
  #lateSaves = 0;

  constructor(job: Attempt) {
    this.#job = job;
  }

  notStored(name: string, why: string): void {
    const text = `the result of once ${name} cannot be stored, so a later attempt that uses it is dead: ${why}`;
    this.#give(`notStored ${name}`, text);
  }

  gotPlaceholder(name: string): void {
    const text = `once ${name} returns a placeholder, because an earlier attempt could not store its result`;
    this.#give("gotPlaceholder", `${text}; any use of it makes the job dead`);
  }

  /** It is given once for each function that was waited for. */
  onceInVain(name: string, other: string): void {
    const inside = "if it is inside of that one, wrap its callback in AsyncResource.bind";
    const beside = "if not, keep each step below half of the timeout and of shutdownTimeout";
    const text = `once ${name} has waited in vain for once ${other}, and goes on; ${inside}; ${beside}`;
    this.#give("onceInVain", text, `onceInVain ${other}`);
  }

  waitInVain(name: string, other: string): void {
    const result = "and ends the attempt, so that function may run again";
    const advice = "wait outside of once, and keep each step below half of the timeout";
    this.#give("waitInVain", `the wait for ${name} has waited in vain for once ${other}, ${result}; ${advice}`);
  }

  waitedTwice(name: string): void {
    const advice = "use a new name, or save and Snooze for a loop that sleeps";
    this.#give("waitedTwice", `the attempt waits twice for ${name}, and gets the same answer at once; ${advice}`);
  }

  secondWait(name: string, first: string): void {
    const rule = "a job waits for one name at a time";
    this.#give("secondWait", `the wait for ${name} began while the wait for ${first} was open; ${rule}`);
  }

  waitInOnce(name: string): void {
    const result = "so that function starts again after the wait; wait outside of it";
    this.#give("waitInOnce", `the wait for ${name} is inside the function of a once, ${result}`);
  }

  /** Counts a save after a move or wait. */
  lateSave(): void {
    this.#lateSaves++;
    if (this.#lateSaves === savesOfALoop) this.wentOn();
  }

  wentOn(): void {
    this.#give("wentOn", "the handler went on after a move or wait, so that work may run twice; let JobSuspended pass");
  }

  #give(topic: string, text: string, key = text): void {
    if (this.#given.has(key)) return;
    this.#given.add(key);
    this.#job.warn({ topic, text });
  }
}
