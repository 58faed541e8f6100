// A small HTTP/1.1 parser for the socket transport, which avoids node:http because of its CPU cost. A response
// arrives in pieces of any size. The reader takes one piece after another and remembers its place, until the body
// is complete. It understands a body with a Content-Length, a chunked body, and a body that ends with the
// connection. It keeps only the few headers that the client uses.

import type { HttpResponse } from "./transport.js";

const longestHead = 64 << 10;
const statusLine = /^http\/1\.([01]) (\d{3})/;
const usedHeaders =
  /\r\n(content-length|content-type|transfer-encoding|connection|retry-after|kelpie-other-kinds|kelpie-held-by):[ \t]*([^\r]*)/g;

/** Reads one HTTP/1.1 response from the bytes of a connection. It throws if they are not HTTP. */
export class ResponseReader {
  /** The connection can carry another request after this response. */
  reusable = false;
  #state: "head" | "body" | "size" | "chunk" | "chunkEnd" | "trailer" | "untilClose" | "done" = "head";
  #status = 0;
  #headers: Record<string, string> = {};
  #location: string | undefined;
  #otherKinds: string | undefined;
  #heldBy: string | undefined;
  #left = 0; // bytes of the body or the chunk
  #line = ""; // the start of a head or a line whose end has not arrived
  readonly #body: Buffer[] = [];

  constructor(private readonly method: string) {}

  /** Returns the response as soon as it is complete. The caller may overwrite the bytes afterwards. */
  push(bytes: Buffer): HttpResponse | undefined {
    let at = 0;
    const parts = this.#body.length;
    while (at < bytes.length && this.#state !== "done") {
      const isData = this.#state === "body" || this.#state === "chunk" || this.#state === "untilClose";
      at = isData ? this.#readData(bytes, at) : this.#readText(bytes, at);
    }
    if (this.#state === "done") {
      this.reusable &&= at === bytes.length;
      return this.#response();
    }
    // The caller reuses its buffer, so copy the parts of the body that must outlive this call.
    for (let i = parts; i < this.#body.length; i++) this.#body[i] = Buffer.from(this.#body[i] as Buffer);
    return undefined;
  }

  /** Returns the response if the end of the connection completes it. */
  end(): HttpResponse | undefined {
    return this.#state === "untilClose" ? this.#response() : undefined;
  }

  #readData(bytes: Buffer, at: number): number {
    const part = bytes.subarray(at, at + this.#left);
    this.#body.push(part);
    this.#left -= part.length;
    if (this.#left === 0) this.#state = this.#state === "chunk" ? "chunkEnd" : "done";
    return at + part.length;
  }

  #readText(bytes: Buffer, at: number): number {
    const mark = this.#state === "head" ? "\r\n\r\n" : "\r\n";
    const before = this.#line.length;
    const found = before > 0 ? -1 : bytes.indexOf(mark, at, "latin1");
    this.#line += bytes.toString("latin1", at, found < 0 ? bytes.length : found + mark.length);
    const end = this.#line.indexOf(mark);
    if (end < 0) {
      if (this.#line.length > longestHead) throw new Error("the answer is not HTTP");
      return bytes.length;
    }
    const text = this.#line.slice(0, end);
    this.#line = "";
    if (this.#state === "head") this.#readHead(text);
    else if (this.#state === "size") this.#expect(Number.parseInt(text, 16), "chunk", "trailer");
    else if (this.#state === "chunkEnd") this.#state = "size";
    else if (text === "") this.#state = "done";
    return at + end + mark.length - before;
  }

  #readHead(text: string): void {
    const head = text.toLowerCase();
    const [, minor, status] = statusLine.exec(head) ?? [];
    if (!status) throw new Error("the answer is not HTTP");
    this.#status = Number(status);
    if (this.#status < 200) return; // the real head follows
    const headers = this.#headers;
    for (let h = usedHeaders.exec(head); h; h = usedHeaders.exec(head)) headers[h[1] as string] = h[2] as string;
    if (status.startsWith("3")) this.#location = /\r\nlocation:[ \t]*([!-~]*)/i.exec(text)?.[1];
    this.#heldBy = headers["kelpie-held-by"];
    if (headers["kelpie-other-kinds"]) this.#otherKinds = /\r\nkelpie-other-kinds:[ \t]*([!-~]*)/i.exec(text)?.[1];
    this.reusable = minor === "1" && !headers.connection?.includes("close");
    if (this.method === "HEAD" || this.#status === 204 || this.#status === 304) this.#state = "done";
    else if (headers["transfer-encoding"]?.includes("chunked")) this.#state = "size";
    else if (headers["content-length"]) this.#expect(Number(headers["content-length"]), "body", "done");
    else {
      this.reusable = false;
      this.#left = Number.POSITIVE_INFINITY;
      this.#state = "untilClose";
    }
  }

  #expect(length: number, some: "body" | "chunk", none: "done" | "trailer"): void {
    if (!Number.isSafeInteger(length) || length < 0) throw new Error("the answer has a wrong length");
    this.#left = length;
    this.#state = length > 0 ? some : none;
  }

  #response(): HttpResponse {
    const body = this.#body.length === 1 ? (this.#body[0] as Buffer) : Buffer.concat(this.#body);
    const { "content-type": contentType = "", "retry-after": retryAfter } = this.#headers;
    const response = { status: this.#status, contentType, retryAfter, location: this.#location, text: body.toString() };
    if (!this.#otherKinds && !this.#heldBy) return response;
    return {
      ...response,
      ...(this.#otherKinds && { otherKinds: this.#otherKinds }),
      ...(this.#heldBy && { heldBy: this.#heldBy }),
    };
  }
}
