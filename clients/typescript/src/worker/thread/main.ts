// The thread of a worker that does all HTTP. ../protocol.ts says why.

import type { ClientRequest } from "node:http";
import { workerData } from "node:worker_threads";
import { Nodes } from "../../nodes.js";
import { nodeTransport } from "../../transport.js";
import type { ThreadData, ToThread } from "../protocol.js";
import { Heartbeats } from "./heartbeats.js";
import { Leases } from "./leases.js";
import { Poller } from "./poller.js";
import { Settler } from "./settler.js";

const hangUpTime = 500;

/**
 * Closes only the sending half of a poll. The node ends the poll, and jobs that are on their way still
 * arrive, so that the worker can release them. Otherwise they would count as crashed.
 */
function hangUp(request: ClientRequest): void {
  if (!request.writableFinished) {
    request.destroy();
    return;
  }
  request.socket?.end();
  setTimeout(() => request.destroy(), hangUpTime);
}

const data: ThreadData = workerData;
const leases = new Leases(data, new Nodes(data.connection, nodeTransport(data.connection.ca, hangUp)));
const heartbeats = new Heartbeats(leases);
const settler = new Settler(leases, heartbeats);
const poller = new Poller(leases, settler);

data.port.on("message", (message: ToThread) => {
  switch (message.type) {
    case "work":
      if (message.poll) void poller.poll(message.poll);
      settler.add(message.leases, message.outcomes);
      break;
    case "report":
      heartbeats.report(message.lease, message.report);
      break;
    case "close":
      poller.close();
      break;
    case "finish":
      void settler.fewerThan(1).then(() => leases.send({ type: "finished" }));
  }
});
setInterval(() => heartbeats.tick(), data.heartbeat);
