// Each leased job has one number in memory that both threads share. It decides their races: a job
// starts or is given back, and it ends in time or times out, but never both. The other thread can
// read it while a handler blocks the main one.

export const State = {
  waiting: 0,
  /** It waits for a stopped handler of the same job or ordered group. */
  parked: 1,
  givenBack: 2,
  running: 3,
  /** Its time is over, and its handler still runs. */
  timedOut: 4,
  /** It has completed, with nothing more to tell. That needs no message. */
  completed: 5,
  /** Its handler has returned, and a message has the outcome. */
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
  /** Of its job, by Date.now(). */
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

  /** Reports whether it had the first state. */
  move(from: number, to: number): boolean {
    return Atomics.compareExchange(this.#cells, this.#index, from, to) === from;
  }

  /** Reports whether the job was still there to start or to give back. */
  take(to: number): boolean {
    return this.move(State.waiting, to) || this.move(State.parked, to);
  }
}
