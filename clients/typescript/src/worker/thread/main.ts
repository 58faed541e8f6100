// The thread of a worker that does all HTTP. ../protocol.ts says why.

import { workerData } from "node:worker_threads";
import { Nodes } from "../../nodes.js";
import { socketTransport } from "../../socket-transport.js";
import type { ThreadData, ToThread } from "../protocol.js";
import { Heartbeats } from "./heartbeats.js";
import { Leases } from "./leases.js";
import { Poller } from "./poller.js";
import { Settler } from "./settler.js";

// After the worker has closed its poll, jobs that are on their way still arrive, and it releases them.
// Otherwise they would count as crashed.
const hangUpTime = 500;

const data: ThreadData = workerData;
const leases = new Leases(data, new Nodes(data.connection, socketTransport(data.connection, hangUpTime)));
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
