// A worker has two threads that act on the same jobs: the main thread runs handlers, and a background thread
// watches the clock (see protocol.ts). They can race. The main thread may start a job just when the background
// thread gives it back for being late, or finish it just when it times out.
//
// So each job has a *cell*: one number in shared memory that holds the job's state. A thread changes it with an
// atomic compare-and-swap, and only the thread that succeeds may act. The background thread can also read the cell
// while a handler blocks the main thread, when no message would get through.

export const State = {
  waiting: 0,
  /** The job waits until a stopped handler of the same job, or of the same ordered group, has returned. */
  parked: 1,
  givenBack: 2,
  running: 3,
  /** The job's time is over, but its handler still runs. */
  timedOut: 4,
  /** The job has completed, with no result or anything else to report. So the cell is enough, without a message. */
  completed: 5,
  /** The handler has returned, and the outcome travels in a message. */
  ended: 6,
} as const;

/** The cells of one answer to a poll. */
export interface Cells {
  states: Int32Array;
  firstSerial: number;
  arrival: number;
}

let serials = 0;

export function newCells(count: number): Cells {
  const firstSerial = serials + 1;
  serials += count;
  return { states: new Int32Array(new SharedArrayBuffer(4 * count)), firstSerial, arrival: Date.now() };
}

export class Cell {
  readonly #cells: Int32Array;
  readonly #index: number;
  /**
   * Tells its job from all others of the process, and is never 0. Maps and the messages between the threads name a
   * job by this number and not by its lease, because V8 needs far more time for a new string as a key.
   */
  readonly serial: number;
  /** When the job has arrived from a node, by Date.now(). */
  readonly arrival: number;

  constructor({ states, firstSerial, arrival }: Cells, index: number) {
    this.#cells = states;
    this.#index = index;
    this.serial = firstSerial + index;
    this.arrival = arrival;
  }

  get state(): number {
    return Atomics.load(this.#cells, this.#index);
  }

  /** Changes the state to `to` if it is `from`, and reports whether it has done so. */
  move(from: number, to: number): boolean {
    return Atomics.compareExchange(this.#cells, this.#index, from, to) === from;
  }

  /** Changes the state of a job that has not started, and reports whether the job was still waiting or parked. */
  take(to: number): boolean {
    return this.move(State.waiting, to) || this.move(State.parked, to);
  }
}
