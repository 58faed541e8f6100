// Opens a connection to a node for the socket transport. There are four cases: with or without TLS, and directly or
// through a forward proxy. With both TLS and a proxy, the proxy is first asked for a tunnel, and TLS starts inside
// that tunnel. The caller sees no difference: it is told when it can write, and gets the bytes that arrive.

import type { Socket } from "node:net";
import { ResponseReader } from "./response-reader.js";
import type { Route } from "./transport.js";

export interface Listener {
  /** Is called with each new socket. A tunnel has two: the socket to the proxy, and the TLS socket inside it. */
  opened(socket: Socket): void;
  /** Is called when the last opened socket can carry requests. */
  ready(): void;
  /** Is called with received bytes. They are valid only during the call, because their buffer is reused. */
  read(bytes: Buffer): void;
}

/** All sockets read into this one buffer. That is safe because each read is handled before the next begins. */
let buffer: Buffer | undefined;

export function dial(node: URL, { proxy, ca, cert, key }: Route, listener: Listener): void {
  const net = process.getBuiltinModule("node:net");
  buffer ??= Buffer.allocUnsafeSlow(64 << 10);
  const callback = (length: number, bytes: Uint8Array): boolean => {
    listener.read((bytes as Buffer).subarray(0, length));
    return true;
  };
  const onread = { buffer, callback };
  const first = addressOf(proxy ? new URL(proxy) : node);
  if (node.protocol === "http:") {
    listener.opened(net.connect({ ...first, onread }, listener.ready));
    return;
  }
  const tls = process.getBuiltinModule("node:tls");
  const { host, port } = addressOf(node);
  const secure = { host, port, ca, cert, key, onread, servername: net.isIP(host) ? undefined : host };
  if (!proxy) {
    listener.opened(tls.connect(secure, listener.ready));
    return;
  }
  const socket = net.connect(first);
  listener.opened(socket);
  tunnel(socket, `${node.hostname}:${port}`, proxy, () => {
    // TLS on a given socket ignores onread.
    listener.opened(tls.connect({ ...secure, socket }, listener.ready).on("data", listener.read));
  });
}

/** Returns the header line that logs in at a proxy, or "" if the proxy's URL has no user or password. */
export function proxyLogin(proxy: string): string {
  const { username, password } = new URL(proxy);
  if (!username && !password) return "";
  const login = Buffer.from(decodeURIComponent(`${username}:${password}`));
  return `proxy-authorization: Basic ${login.toString("base64")}\r\n`;
}

function addressOf({ hostname, port, protocol }: URL): { host: string; port: number } {
  return { host: hostname.replace(/^\[|\]$/g, ""), port: Number(port || (protocol === "https:" ? 443 : 80)) };
}

/** Asks the proxy to pass bytes to the target. A refusal becomes an error of the socket. */
function tunnel(socket: Socket, target: string, proxy: string, done: () => void): void {
  const reader = new ResponseReader("HEAD"); // only the head of the answer counts
  const read = (bytes: Buffer): void => {
    try {
      const status = reader.push(bytes)?.status;
      if (!status) return;
      if (status >= 300) throw new Error(`the proxy has refused the tunnel with status ${status}`);
      socket.off("data", read);
      done();
    } catch (error) {
      socket.destroy(error as Error);
    }
  };
  socket.on("data", read).write(`CONNECT ${target} HTTP/1.1\r\nhost: ${target}\r\n${proxyLogin(proxy)}\r\n`);
}
