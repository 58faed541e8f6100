// The socket transport, against a server that writes raw bytes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { ResponseReader } from "../dist/response-reader.js";
import { socketTransport } from "../dist/socket-transport.js";
import { Inbox } from "./fake-node.js";

const ok = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n";

/** Feeds the reader in pieces, through one buffer as a connection does. */
function read(wire: string, piece: number): [string | undefined, boolean] {
  const bytes = Buffer.from(wire);
  const buffer = Buffer.alloc(piece);
  const reader = new ResponseReader("POST");
  for (let at = 0; at < bytes.length; at += piece) {
    const response = reader.push(buffer.subarray(0, bytes.copy(buffer, 0, at)));
    if (response) return [response.text, reader.reusable];
  }
  return [reader.end()?.text, false];
}

test("a response is the same wherever the network splits it", () => {
  const cases: [string, string | undefined, boolean][] = [
    [`${ok}Content-Length: 4\r\n\r\n"é"`, '"é"', true],
    [
      `${ok}Transfer-Encoding: chunked\r\n\r\n1;a=b\r\n"\r\nb\r\né\r\n345678"\r\n0\r\nA: b\r\n\r\n`,
      '"é\r\n345678"',
      true,
    ],
    [`HTTP/1.1 100 Continue\r\n\r\n${ok}content-length:1\r\nConnection: Close\r\n\r\n7`, "7", false],
    ["HTTP/1.1 204 No Content\r\n\r\n", "", true],
    ["HTTP/1.0 200 OK\r\n\r\nuntil the end", "until the end", false],
    [`${ok}Content-Length: 4\r\n\r\ncut`, undefined, false],
    [`${ok}Transfer-Encoding: chunked\r\n\r\n3\r\ncut\r\n`, undefined, false],
  ];
  for (const [wire, text, reusable] of cases) {
    for (let piece = 1; piece <= wire.length + 1; piece++) assert.deepEqual(read(wire, piece), [text, reusable], wire);
  }
});

test("other bytes are refused", () => {
  for (const wire of ["-ERR unknown command\r\n\r\n", "x".repeat(70_000), `${ok}Content-Length: -1\r\n\r\n`]) {
    assert.throws(() => read(wire, 1000), /not HTTP|wrong length/);
  }
});

test("a connection is kept, and an answer counts after a hang-up", async (t) => {
  const requests = new Inbox<[Socket, string]>();
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    socket.on("data", (bytes) => requests.put([socket, String(bytes)]));
    t.after(() => socket.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const stop = new AbortController();
  const send = socketTransport({}, 60_000);
  const call = { node: `http://${host}/jobs`, method: "POST", path: "/v1", headers: { a: "b" }, timeout: 60_000 };

  const first = send({ ...call, body: "é", signal: undefined });
  const [socket, text] = await requests.take();
  assert.equal(
    text,
    `POST /jobs/v1 HTTP/1.1\r\nhost: ${host}\r\na: b\r\nuser-agent: node\r\ncontent-length: 2\r\n\r\né`,
  );
  socket.write(`${ok}Content-Length: 1\r\n\r\n1`);
  assert.equal((await first).text, "1");

  const second = send({ ...call, body: undefined, signal: stop.signal });
  assert.equal((await requests.take())[0], socket);
  stop.abort();
  await once(socket, "end");
  socket.write(`${ok}Content-Length: 1\r\n\r\n2`);
  assert.equal((await second).text, "2");

  await assert.rejects(send({ ...call, body: undefined, signal: undefined, timeout: 1 }), /no answer in 1 ms/);
});
