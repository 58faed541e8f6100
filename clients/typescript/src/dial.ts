// Opens the socket to a node: plain or with TLS, directly or through a forward proxy.

import type { Socket } from "node:net";
import { ResponseReader } from "./response-reader.js";
import type { Route } from "./transport.js";

export interface Listener {
  /** Gets each socket that is made. A tunnel has two. */
  opened(socket: Socket): void;
  /** The last socket can carry requests. */
  ready(): void;
  /** The bytes are valid only during the call. */
  read(bytes: Buffer): void;
}

/** Each read of each socket goes here, and is handled before the next one. */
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

/** Returns the line of a request's head with the user and password of a proxy, if it has them. */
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
