// The saved values and waits of one attempt. This runs in the thread of the handler.

import { brand } from "../brand.js";
import { type StandardSchema, validate } from "../definition.js";
import { type Duration, durationText } from "../duration.js";
import { KelpieError } from "../errors.js";
import { parseJson, toJson } from "../json.js";
import { Discard } from "../outcomes.js";
import { checkData } from "../values.js";
import type { Attempt, StopReason } from "./job.js";
import type { Outcome } from "./protocol.js";

/** The attempt ends because its job moves or waits. That is no failure. Let it pass through your handler. */
export class JobSuspended extends KelpieError {
  override name = "JobSuspended";
  /** @internal */
  readonly outcome: Outcome;

  /** @internal */
  constructor(outcome: Outcome) {
    super("the attempt ends here, and the job goes on later");
    this.outcome = outcome;
  }
}

brand({ JobSuspended });

/** @internal What a node has of a job. */
export interface Stored {
  /** Values and signals. */
  saved?: Record<string, unknown>;
  signals?: string[];
  waits?: string[];
}

/** @internal A value as JSON. */
export interface Write {
  name: string;
  text: string;
}

/** @internal It is plain data, so that it can pass between threads. */
export interface SavedAnswer {
  stored?: Stored;
  stop?: StopReason;
  /** Why the job is dead. */
  refusal?: string;
  /** The attempt must end with this outcome. */
  suspend?: Outcome;
}

/** @internal Saves a value. Without one it reads all. It never rejects. */
export type CallSaved = (job: Attempt, write: Write | undefined) => Promise<SavedAnswer>;

type Schema = StandardSchema<unknown, unknown> | undefined;

const validName = /^(?!(\.|\.\.|cluster)$)[\w.-]{1,100}$/;

/** @internal */
export class Saved {
  readonly #job: Attempt;
  readonly #values = new Map<string, string>(); // as JSON, so that each load gets its own copy
  readonly #signals = new Map<string, string | undefined>(); // an open wait has no JSON
  readonly #onceNames = new Set<string>();
  #hasRead = false;
  #lastCall: Promise<unknown> = Promise.resolve();
  #running = 0;
  #onIdle: (() => void) | undefined;

  constructor(job: Attempt) {
    this.#job = job;
  }

  load(name: string, fallback: unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      const text = await this.#valueOf(name);
      return text === undefined ? fallback : decode(`the saved value ${name}`, text, schema);
    });
  }

  save(name: string, value: unknown): Promise<void> {
    return this.#run(name, async () => {
      this.#checkMaySave(name);
      await this.#call({ name, text: this.#encode(name, value, undefined) });
    });
  }

  once(name: string, f: () => unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      this.#checkMaySave(name);
      if (this.#onceNames.has(name)) this.#discard(`the name ${name} is used in two calls of once`);
      this.#onceNames.add(name);
      let text = await this.#valueOf(name);
      if (text === undefined) {
        try {
          text = this.#encode(name, (await f()) ?? null, schema);
        } catch (error) {
          this.#onceNames.delete(name); // the handler may try again
          throw error;
        }
        await this.#call({ name, text });
      }
      return decode(`the saved value ${name}`, text, schema);
    });
  }

  waitFor(name: string, timeout: Duration, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      const after = durationText("timeout", timeout);
      await this.#call(undefined);
      if (this.#values.has(name)) this.#discardClash(name);
      const text = this.#signals.get(name);
      if (text !== undefined) return text === "null" ? null : decode(`the signal ${name}`, text, schema);
      throw this.#job.end(new JobSuspended(`"outcome":"snoozed","after":"${after}","signal":"${name}"`));
    });
  }

  /** Waits for the saves that are on their way. If the attempt ends early, each `once` may finish too. */
  async finish(): Promise<void> {
    await this.#lastCall;
    if (!this.#job.ending || this.#running === 0) return;
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
  }

  #run<T>(name: string, work: () => Promise<T>): Promise<T> {
    const job = this.#job;
    const checked = async (): Promise<T> => {
      job.throwEnding();
      if (typeof name !== "string" || !validName.test(name)) {
        const rule = "must be 1 to 100 of A-Z a-z 0-9 . _ - and neither . nor .. nor cluster";
        this.#discard(`name ${JSON.stringify(String(name).slice(0, 120))}: ${rule}`);
      }
      return await work();
    };
    const counted = async (): Promise<T> => {
      this.#running++;
      try {
        return await checked();
      } catch (error) {
        // A call that the handler has not awaited yet must not end the process.
        if (error === job.ending || error === job.stopped) promise.catch(() => {});
        throw error;
      } finally {
        if (--this.#running === 0) this.#onIdle?.();
      }
    };
    const promise = counted();
    return promise;
  }

  async #valueOf(name: string): Promise<string | undefined> {
    await this.#call(undefined);
    if (this.#signals.has(name)) this.#discardClash(name);
    return this.#values.get(name);
  }

  /** One call runs at a time, so that saves keep their order and a load sees them. */
  async #call(write: Write | undefined): Promise<void> {
    const call = this.#lastCall.then(async () => {
      if (write || !this.#hasRead) this.#apply(write, await this.#job.callSaved(write));
    });
    this.#lastCall = call;
    await call;
    this.#job.check();
    this.#job.throwEnding();
  }

  #apply(write: Write | undefined, { stored, stop, refusal, suspend }: SavedAnswer): void {
    if (stop) this.#job.stop(stop);
    else if (refusal) this.#job.end(new Discard(refusal));
    else if (suspend) this.#job.end(new JobSuspended(suspend));
    else if (write) this.#values.set(write.name, write.text);
    else {
      const { saved, signals, waits } = stored as Stored;
      this.#hasRead = true;
      for (const name of waits ?? []) this.#signals.set(name, undefined);
      for (const [name, value] of Object.entries(saved ?? {})) {
        (signals?.includes(name) ? this.#signals : this.#values).set(name, toJson(value, { bigint: true }) as string);
      }
    }
  }

  #encode(name: string, value: unknown, schema: Schema): string {
    try {
      const text = toJson(value, { bigint: true });
      if (text === undefined) throw new TypeError("undefined is not JSON");
      const warnOfChanges = checkData(this.#job.kind, value, "the saved value");
      if (!schema) warnOfChanges();
      return text;
    } catch (error) {
      return this.#discard(`cannot save ${name}: ${(error as Error).message}`);
    }
  }

  #checkMaySave(name: string): void {
    if (!this.#job.leased.adds_to?.length) return;
    this.#discard(`cannot save ${name}: a job with adds_to would lose the jobs that it has added before`);
  }

  #discardClash(name: string): never {
    return this.#discard(`the name ${name} is used for both a value and a signal`);
  }

  #discard(why: string): never {
    throw this.#job.end(new Discard(why));
  }
}

/** The message of a schema may quote the value, so it is only the cause. The log does not show that. */
async function decode(what: string, text: string, schema: Schema): Promise<unknown> {
  const value = parseJson(text);
  if (!schema) return value;
  return validate(schema, value).catch((cause: unknown) => {
    throw new TypeError(`${what} does not fit its schema; use a new name, or "kelpie dead retry --from-start"`, {
      cause,
    });
  });
}
