// The background thread's side of one worker (../protocol.ts explains the two threads). It creates the parts below,
// and passes each message of the main thread to the right one:
//
//   - Poller asks the nodes for jobs.
//   - Watch times the jobs, and gives back those that do not start.
//   - Heartbeats keeps the leases of the jobs alive.
//   - Settler reports their outcomes.
//   - Guard notices a handler that blocks the main thread although it must stop.
//   - Vitals sums up the worker's state for health checks and systemd.

import { Nodes } from "../../nodes.js";
import { socketTransport } from "../../socket-transport.js";
import { interrupted } from "../outcome.js";
import type { ThreadData, ToThread } from "../protocol.js";
import { tellSignals } from "../signals.js";
import { Guard, type Process } from "./guard.js";
import { Heartbeats } from "./heartbeats.js";
import { listenForSignals } from "./interrupt.js";
import { Leases } from "./leases.js";
import { Poller } from "./poller.js";
import { Settler } from "./settler.js";
import { Vitals } from "./vitals.js";
import { Watch } from "./watch.js";

const hangUpTime = 500; // milliseconds in which the answer to an aborted poll may still arrive

/** The part of one worker that lives in the thread. */
export class Client {
  readonly leases: Leases;
  readonly vitals: Vitals;
  readonly #process: Process;
  readonly #heartbeats: Heartbeats;
  readonly #settler: Settler;
  readonly #watch: Watch;
  readonly #guard: Guard;
  readonly #poller: Poller;
  #closing = false;

  constructor(data: ThreadData, process: Process) {
    const leases = new Leases(data, new Nodes(data.connection, socketTransport(data.connection, hangUpTime)));
    this.leases = leases;
    this.vitals = new Vitals(leases, process);
    this.#process = process;
    this.#heartbeats = new Heartbeats(leases, (lease, reason) => this.#watch.stop(lease, reason));
    this.#settler = new Settler(leases, this.#heartbeats);
    this.#guard = new Guard(leases, process);
    this.#watch = new Watch(leases, this.#settler, () => this.#guard.check(this.#watch.open));
    this.#poller = new Poller(leases, this.#settler, this.#watch);

    const beat = setInterval(() => this.#heartbeats.tick(), data.heartbeat);
    const pingEvery = Math.min(1000, (data.systemd?.watchdog ?? 0) / 8 || 1000);
    const ping = data.systemd || data.health ? setInterval(() => this.vitals.ping(), pingEvery) : undefined;
    const onSignal = tellSignals((force) => this.#drain(force));
    const warn = (text: string): void => leases.send({ type: "warning", text });
    const stopListening = data.manageProcess ? listenForSignals(onSignal, warn) : undefined;
    data.port.on("message", (message: ToThread) => this.#receive(message));
    data.port.on("close", () => {
      clearInterval(beat);
      clearInterval(ping);
      stopListening?.();
      this.#poller.close(true);
      this.#settler.close();
      this.#watch.close();
    });
  }

  /** Hands back all jobs, because the process ends. */
  async abandon(): Promise<void> {
    this.#close(false);
    await this.#poller.idle(); // first, so that the process ends right after it has given up its jobs
    this.#watch.check();
    const message = "the worker has ended, because a handler blocked its event loop";
    for (const lease of this.#watch.open) this.#settler.add(lease, interrupted(lease, { reason: "shutdown", message }));
    this.#settler.send();
    await this.#settler.fewerThan(1);
  }

  /** Notes that the worker is shutting down. A stop signal gets here even while a handler blocks the main thread. */
  #drain(force: boolean): void {
    this.#guard.close(force);
    this.vitals.draining = true;
    this.#heartbeats.setLeaving(true);
    this.#process.changed();
  }

  #close(force: boolean): void {
    this.#closing = true;
    this.#poller.close(force);
    this.#drain(force);
    this.#watch.pause(true);
  }

  #receive(message: ToThread): void {
    switch (message.type) {
      case "poll":
        void this.#poller.poll(message.lane, message.poll, message.slots);
        this.#watch.check();
        break;
      case "collect":
        this.#watch.check();
        break;
      case "settle": {
        const lease = this.leases.held.get(message.serial);
        if (lease) this.#settler.add(lease, message.outcome);
        this.#settler.send();
        break;
      }
      case "call":
        for (const serial of message.serials) {
          const lease = this.leases.held.get(serial);
          if (lease) lease.call = message.id;
        }
        break;
      case "report":
        this.#heartbeats.report(message.serial, message.report);
        break;
      case "renew":
        this.#watch.renew(message.serial, message.ago);
        break;
      case "pause":
        this.vitals.paused = message.paused;
        this.#heartbeats.setLeaving(message.paused || this.vitals.draining);
        this.#watch.pause(message.paused || this.#closing);
        break;
      case "close":
        this.#close(message.force);
        break;
      case "pong":
        this.#guard.pong();
        this.vitals.pong();
        break;
      case "finish":
        this.#watch.check();
        void this.#settler.fewerThan(1).then(() => this.leases.send({ type: "finished" }));
    }
  }
}
