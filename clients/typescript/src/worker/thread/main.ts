// The entry point of the background thread, which polls for jobs, renews their leases and reports their outcomes.
// ../protocol.ts explains why the main thread does not do that itself.
//
// Each message from the main thread adds one worker, which gets its own Client. This file keeps what concerns the
// whole process: the reports to systemd, and the emergency exit when a handler blocks the event loop for good.

import { parentPort } from "node:worker_threads";
import { sleep } from "../../duration.js";
import { print } from "../log-queue.js";
import { longestPoll, type ThreadData } from "../protocol.js";
import { Client } from "./client.js";
import { serveHealth } from "./health.js";
import { exitMain } from "./interrupt.js";
import { Notifier } from "./notifier.js";

const lastCalls = longestPoll + 3000;
const clients = new Set<Client>();
let notifier: Notifier | undefined;
let ending = false;

function isHealthy(serial: number): boolean {
  return [...clients].some(({ leases }) => leases.held.get(serial)?.stopped === false);
}

/** Hands back the jobs of all workers, waiting up to 5 s for the nodes, and then ends the process. */
async function end(interrupts: string): Promise<void> {
  if (ending) return;
  ending = true;
  print("the worker cannot go on: a handler blocks the event loop");
  await Promise.race([Promise.all([...clients].map((client) => client.abandon())), sleep(lastCalls)]);
  exitMain(interrupts);
}

parentPort?.on("message", (data: ThreadData) => {
  const client = new Client(data, {
    isHealthy,
    changed: () => notifier?.check(),
    end: () => void end(data.interrupts),
  });
  clients.add(client);
  const endHealth = data.health && serveHealth(data.health, client.vitals);
  if (data.systemd) {
    notifier ??= new Notifier(data.systemd);
    notifier.workers.add(client.vitals);
    notifier.check();
  }
  data.port.on("close", () => {
    clients.delete(client);
    notifier?.workers.delete(client.vitals);
    endHealth?.();
  });
});
