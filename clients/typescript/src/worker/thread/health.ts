// A small HTTP server with which Kubernetes or a load balancer checks on a worker. It serves the same two paths as
// a node. /livez always answers 200. /readyz answers 503 with a reason while a worker takes no jobs, for example
// while it reaches no node. The server runs in the background thread, so it answers even while a handler blocks the
// event loop.

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { Address } from "../protocol.js";
import { troubleOf, type Vitals } from "./vitals.js";

interface Health {
  server: Server;
  workers: Set<Vitals>;
}

const served = new Map<string, Health>();

/** Serves a worker's health until the returned function is called. Several workers can share an address. */
export function serveHealth(address: Address, worker: Vitals): () => void {
  const name = `${address.host}:${address.port}`;
  const health = served.get(name) ?? listen(address);
  served.set(name, health);
  health.workers.add(worker);
  return () => {
    health.workers.delete(worker);
    if (health.workers.size > 0) return;
    served.delete(name);
    health.server.close().closeAllConnections();
  };
}

function listen(address: Address): Health {
  const workers = new Set<Vitals>();
  const server = createServer((request, response) => answer(request, response, troubleOf(workers)));
  server.on("error", ({ message }) => {
    for (const { leases } of workers)
      leases.send({ type: "failed", text: `cannot serve the health checks: ${message}` });
  });
  server.listen(address, () => {
    const { address: host, family, port } = server.address() as AddressInfo;
    const text = `health checks at http://${family === "IPv6" ? `[${host}]` : host}:${port}/readyz`;
    [...workers][0]?.leases.send({ type: "info", text });
  });
  return { server, workers };
}

function answer({ method, url = "" }: IncomingMessage, response: ServerResponse, trouble: string | undefined): void {
  const send = (code: number, status: string, reason?: string): void => {
    const headers = { "content-type": "application/json", "cache-control": "no-store" };
    response.writeHead(code, { ...headers, "x-content-type-options": "nosniff", allow: "GET, HEAD" });
    response.end(`${JSON.stringify({ status, reason })}\n`);
  };
  const [path] = url.split("?");
  if (path !== "/livez" && path !== "/readyz") send(404, "not found", "a worker serves /livez and /readyz");
  else if (method !== "GET" && method !== "HEAD") send(405, "wrong method", `${path} takes GET`);
  else if (path === "/livez") send(200, "ok");
  else if (trouble) send(503, "not ready", trouble);
  else send(200, "ready");
}
