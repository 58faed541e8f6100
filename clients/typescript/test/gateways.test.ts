// What stands between a client and its nodes: hooks of fetch, proxies, gateways and redirects.

import assert from "node:assert/strict";
import { generateKeyPairSync, sign, X509Certificate } from "node:crypto";
import { channel } from "node:diagnostics_channel";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createProxy } from "node:http";
import { createServer } from "node:https";
import { type AddressInfo, connect, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { rootCertificates } from "node:tls";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { type Exchange, Inbox, serve } from "./fake-node.js";

const echo = (call: Exchange): void => call.reply(200, { ...call.request.headers, url: call.request.url });
const seenBy = (kelpie: Kelpie): Promise<Record<string, string>> => kelpie.request("GET", "/v1/queues");
const usesFetch = async (kelpie: Kelpie): Promise<boolean> => "sec-fetch-mode" in (await seenBy(kelpie));
const patient = { requestTimeout: "1m", retryFor: "1m" };

test("a client uses fetch only while the application hooks into it", async (t) => {
  const url = await serve(t, 1, echo);
  const kelpie = new Kelpie({ url, ...patient });
  assert.equal(await usesFetch(kelpie), false);
  assert.equal(await usesFetch(new Kelpie({ url, fetch, ...patient })), true);
  assert.equal(await usesFetch(kelpie), false, "a call of fetch is no hook");

  const replaced = t.mock.method(globalThis, "fetch");
  assert.equal(await usesFetch(kelpie), true);
  assert.equal(replaced.mock.callCount(), 1);
  replaced.mock.restore();

  const newer = Symbol.for("undici.globalDispatcher.2");
  const key = newer in globalThis ? newer : Symbol.for("undici.globalDispatcher.1");
  const agent = Reflect.get(globalThis, key);
  for (const own of [
    new agent.constructor({ connect: { timeout: 60_000 } }),
    new (class Mock extends agent.constructor {})(),
  ]) {
    Reflect.set(globalThis, key, own);
    assert.equal(await usesFetch(kelpie), true);
  }
  Reflect.set(globalThis, key, agent);

  const tracer = (): void => {};
  channel("undici:request:create").subscribe(tracer);
  assert.equal(await usesFetch(kelpie), true);
  channel("undici:request:create").unsubscribe(tracer);
  assert.equal(await usesFetch(kelpie), false);
});

test("a GET has no length, and a client and its worker send their headers through a proxy", async (t) => {
  const polls = new Inbox<Exchange>();
  const [node = ""] = await serve(t, 1, () => assert.fail("the proxy was bypassed"));
  const [proxy = ""] = await serve(t, 1, (call) => (call.request.method === "GET" ? echo : polls.put)(call));
  const headers = { "X-Api-Key": "k" };
  const kelpie = new Kelpie({ url: `${node}/v1`, proxy: proxy.replace("//", "//me:p%40ss@"), headers, ...patient });
  const seen = await seenBy(kelpie);
  assert.equal(seen.url, `${node}/v1/queues`);
  assert.equal(seen["proxy-authorization"], `Basic ${btoa("me:p@ss")}`);
  assert.equal(seen["x-api-key"], "k");
  assert.equal(seen["content-length"], undefined);

  const worker = new Worker(kelpie, { manageProcess: false }).handle(defineJob("a"), () => {});
  void worker.run();
  const poll = await polls.take();
  const closed = worker.close({ force: true });
  poll.drop();
  await closed;
  assert.equal(poll.request.url, `${node}/v1/lease`);
  assert.equal(poll.request.headers["x-api-key"], "k");
});

/** Returns a self-signed certificate for 127.0.0.1, and its key. */
function selfSigned(): { cert: string; key: string } {
  const hex = (text: string): Buffer => Buffer.from(text, "hex");
  const der = (tag: number, ...parts: Buffer[]): Buffer => {
    const body = Buffer.concat(parts);
    const long = body.length < 256 ? [0x81] : [0x82, body.length >> 8];
    return Buffer.from([tag, ...(body.length < 128 ? [] : long), body.length & 0xff, ...body]);
  };
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const ecdsa = hex("300a06082a8648ce3d040302"); // with SHA-256
  const name = hex("300c310a300806035504030c0161"); // CN=a
  const validity = der(0x30, der(0x17, Buffer.from("200101000000Z")), der(0x18, Buffer.from("99991231235959Z")));
  const address = hex("a3133011300f0603551d110408300687047f000001");
  const spki = publicKey.export({ type: "spki", format: "der" });
  const signed = der(0x30, hex("a003020102020101"), ecdsa, name, validity, name, spki, address);
  const cert = new X509Certificate(der(0x30, signed, ecdsa, der(3, hex("00"), sign("sha256", signed, privateKey))));
  return { cert: cert.toString(), key: String(privateKey.export({ type: "pkcs8", format: "pem" })) };
}

async function listen(t: TestContext, server: Server & { closeAllConnections(): void }): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

test("a client shows its certificate, also through the tunnel of a proxy", async (t) => {
  const pair = selfSigned();
  const gateway = createServer({ ...pair, ca: pair.cert, requestCert: true }, (_, response) => {
    response.writeHead(200, { "content-type": "application/json" }).end('{"ok":"yes"}');
  });
  const port = await listen(t, gateway);
  const targets: unknown[] = [];
  const tunnels = createProxy().on("connect", ({ url, headers }, socket) => {
    if (!headers["proxy-authorization"]) return void socket.end("HTTP/1.1 407 Who\r\n\r\n");
    targets.push(url);
    const far = connect(port, "127.0.0.1");
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    socket
      .on("error", () => {})
      .pipe(far)
      .on("error", () => {})
      .pipe(socket);
  });
  const proxy = `127.0.0.1:${await listen(t, tunnels)}`;
  const options = { url: `https://127.0.0.1:${port}`, ca: pair.cert, ...patient };

  assert.deepEqual(await seenBy(new Kelpie({ ...options, ...pair })), { ok: "yes" });
  assert.deepEqual(await seenBy(new Kelpie({ ...options, ...pair, proxy: `http://a:b@${proxy}` })), { ok: "yes" });
  assert.deepEqual(targets, [`127.0.0.1:${port}`]);
  await assert.rejects(seenBy(new Kelpie({ ...options, retryFor: 0 })), { name: "Unavailable" });
  const refused = new Kelpie({ ...options, proxy: `http://${proxy}`, retryFor: 0 });
  await assert.rejects(refused.enqueue("a"), { name: "Unavailable" });
});

const inline = (...all: { cert: string }[]): string =>
  Buffer.concat(all.map(({ cert }) => new X509Certificate(cert).raw)).toString("base64url");

async function serveTls(t: TestContext, pair: { cert: string; key: string }): Promise<string> {
  const server = createServer(pair, (_, response) => {
    response.writeHead(200, { "content-type": "application/json" }).end("{}");
  });
  return `https://127.0.0.1:${await listen(t, server)}`;
}

test("ca and KELPIE_CA take certificates as one word, unless a file has that name", async (t) => {
  const [ours, before, folder] = [selfSigned(), process.cwd(), mkdtempSync(join(tmpdir(), "kelpie-"))];
  const options = { url: await serveTls(t, ours), ...patient };
  process.chdir(folder);
  t.after(() => {
    delete process.env.KELPIE_CA;
    process.chdir(before);
    rmSync(folder, { recursive: true });
  });
  const word = inline({ cert: rootCertificates[0] as string }, ours);
  for (const ca of [inline(ours), word, `${word}==`, ` ${word}\r`, `"${word}"\r`]) {
    await seenBy(new Kelpie({ ...options, ca }));
    process.env.KELPIE_CA = ca;
    await seenBy(new Kelpie(options));
  }
  for (const file of ["MII-ca.pem", "MIIca"]) {
    writeFileSync(file, ours.cert);
    process.env.KELPIE_CA = file;
    await seenBy(new Kelpie(options));
  }
  for (const ca of ["MII", "???", word.slice(0, 200), word.slice(0, -8), word.slice(1)]) {
    process.env.KELPIE_CA = ca;
    assert.throws(() => new Kelpie(), /^TypeError: KELPIE_CA: .{0,102} names no file, and has no whole certificate/);
    assert.throws(() => new Kelpie({ ca }), /^TypeError: ca has no whole certificate/);
  }
});

test("ca and KELPIE_CA take the usual forms of a certificate", async (t) => {
  const [ours, folder] = [selfSigned(), mkdtempSync(join(tmpdir(), "kelpie-"))];
  const options = { url: await serveTls(t, ours), ...patient };
  t.after(() => {
    delete process.env.KELPIE_CA;
    rmSync(folder, { recursive: true });
  });
  const { raw } = new X509Certificate(ours.cert);
  const pem = new X509Certificate(raw).toString();
  const joined = `${rootCertificates[0]}\n${pem}`;
  for (const ca of [pem, joined]) {
    await seenBy(new Kelpie({ ...options, ca }));
    process.env.KELPIE_CA = ca;
    await seenBy(new Kelpie(options));
  }
  const file = join(folder, "ca");
  process.env.KELPIE_CA = file;
  for (const content of [raw, joined, `\ufeff${joined.replaceAll("\n", "\r\n")}`]) {
    writeFileSync(file, content);
    await seenBy(new Kelpie(options));
  }
  for (const content of [pem.slice(0, 200), pem.replaceAll("\n", " ")]) {
    writeFileSync(file, content);
    assert.throws(() => new Kelpie(options), /ca has no whole certificate/);
  }
});

test("a damaged new file leaves the old authorities, and is read again", async (t) => {
  const [ours, other, folder] = [selfSigned(), selfSigned(), mkdtempSync(join(tmpdir(), "kelpie-"))];
  const file = join(folder, "ca.pem");
  t.after(() => {
    delete process.env.KELPIE_CA;
    rmSync(folder, { recursive: true });
  });
  writeFileSync(file, other.cert);
  process.env.KELPIE_CA = file;
  const kelpie = new Kelpie({ url: await serveTls(t, ours), ...patient, retryFor: 0 });
  writeFileSync(file, "");
  await assert.rejects(kelpie.enqueue("a"), { name: "Unavailable", message: /not from an authority/ });
  writeFileSync(file, ours.cert);
  await seenBy(kelpie);
});

test("a wrong authority is named", async (t) => {
  const url = await serveTls(t, selfSigned());
  const message = /not from an authority in KELPIE_CA .* take the current variables/;
  for (const options of [{}, { fetch }, { ca: inline(selfSigned()) }]) {
    await assert.rejects(new Kelpie({ url, retryFor: 0, ...options }).enqueue("a"), { name: "Unavailable", message });
  }
});

test("a redirect is not repeated, and its error names the target", async (t) => {
  let calls = 0;
  const url = await serve(t, 2, ({ response }) => {
    calls++;
    response.writeHead(302, { location: "/Login?secret" }).end();
  });
  const error = { name: "Unavailable", message: /redirects to \/Login, / };
  for (const kelpie of [new Kelpie({ url, ...patient }), new Kelpie({ url, fetch, ...patient })]) {
    await assert.rejects(kelpie.enqueue("a"), error);
    await assert.rejects(kelpie.job("q", "a").result(), error);
  }
  assert.equal(calls, 8);
});

test("a refused connection in Deno is no unknown outcome", async () => {
  const cause = new Error("error sending request for url (...): client error (Connect): tcp connect error");
  for (const error of [cause, new TypeError("fetch failed", { cause })]) {
    const kelpie = new Kelpie({ retryFor: 0, fetch: () => Promise.reject(error) });
    await assert.rejects(kelpie.enqueue("a"), { name: "Unavailable" });
  }
});
