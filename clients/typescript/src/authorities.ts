// The option ca and KELPIE_CA. Both can hold certificates inline: as PEM, or as base64 of PEM or DER.

import type { Route } from "./transport.js";
import { warnOnce } from "./values.js";

/** Such certificates, also damaged ones, and no usual name of a file. Go and Python have the same rule. */
const looksInline = /^MII[^./\\]*$|-----BEGIN|.{256}/s;
/** Matches a certificate, also a cut one, and one that lacks its line ends. */
const pemBlock = /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([^-]*)/g;
const derStart = 0x3082; // a sequence whose length follows in two bytes
const derHead = 4;
const wrongAuthority =
  /^(UNABLE_TO_GET_ISSUER_CERT|UNABLE_TO_VERIFY_LEAF_SIGNATURE|CERT_SIGNATURE_FAILURE)|SELF_SIGNED_CERT/;
/** A new file can also replace an authority that has expired. */
const unverified = /CERT|^UNABLE_TO_VERIFY|^INVALID_CA/;

/** @internal Returns the authorities as PEM and their file, or nothing for the usual ones. */
export function authoritiesOf(
  option: string | Uint8Array | undefined,
  variable: string | undefined,
): Pick<Route, "ca" | "caFile"> {
  if (option !== undefined) return { ca: readContent(option, "ca") };
  if (!variable) return {};
  let content: Uint8Array;
  try {
    content = process.getBuiltinModule("node:fs").readFileSync(variable);
  } catch (cause) {
    const word = unquoted(variable);
    const { code, message } = cause as NodeJS.ErrnoException;
    if (!looksInline.test(word)) throw Object.assign(new TypeError(`KELPIE_CA: ${message}`, { cause }), { code });
    const fault = "names no file, and as a certificate it is cut or damaged; copy it again";
    return { ca: decode(word, `KELPIE_CA: the value of ${word.length} characters ${fault}`) };
  }
  const caFile = process.getBuiltinModule("node:path").resolve(variable);
  return { ca: readContent(content, caFile), caFile };
}

/** @internal After a certificate that could not be verified, it gives the route what its file holds now. */
export function renewAuthorities(route: Route, cause: unknown): void {
  if (!route.caFile || !unverified.test(String((cause as { code?: unknown } | undefined)?.code))) return;
  try {
    route.ca = readContent(process.getBuiltinModule("node:fs").readFileSync(route.caFile), route.caFile);
  } catch (error) {
    warnOnce(`KELPIE_CA cannot be read again, so the old authorities stay: ${(error as Error).message}`);
  }
}

function unquoted(text: string): string {
  return text.replace(/^["'`\s]+|["'`\s]+$/g, "");
}

/** Reads a file or the option. A damaged block of PEM only gives a warning, since the others may be enough. */
function readContent(content: string | Uint8Array, source: string): string {
  if (typeof content === "object" && content[0] === derStart >> 8 && content[1] === (derStart & 0xff)) {
    return fromDer(Buffer.from(content), `${source}: the certificate in DER is cut or damaged`);
  }
  const text = typeof content === "object" ? new TextDecoder().decode(content) : content;
  if (text.includes("-----BEGIN")) {
    if (typeof globalThis.process?.getBuiltinModule !== "function") return text; // only fetch is used
    return fromPem(text, (number) => warnOnce(`certificate ${number} of ${source} is cut or damaged`)) || text;
  }
  const word = unquoted(text);
  if (!/^(MII|LS0t)/.test(word)) {
    if (source !== "ca") throw new TypeError(`KELPIE_CA: ${source} is no PEM file, and holds no certificate in DER`);
    throw new TypeError("ca: must be the content of a PEM file, and KELPIE_CA its name; or else one word MII...");
  }
  return decode(word, `${source}: the certificate of ${word.length} characters is cut or damaged; copy it again`);
}

/** Reads inline certificates. All of them must be whole. */
function decode(word: string, fault: string): string {
  const bytes = word.includes("-----BEGIN") ? Buffer.from(word) : fromBase64(word);
  const refuse = (): never => {
    throw new TypeError(fault);
  };
  return (bytes.includes("-----BEGIN") ? fromPem(bytes.toString(), refuse) : fromDer(bytes, fault)) || refuse();
}

/** Takes both alphabets, and line ends that are written as \n. Any other text gives no bytes. */
function fromBase64(text: string): Buffer {
  const bare = text.replace(/\s|\\[nr]/g, "");
  return Buffer.from(/^[\w+/-]+=*$/.test(bare) ? bare : "", "base64");
}

/** It parses each certificate, since node:tls drops a damaged one and all that follow it. */
function fromPem(text: string, onDamaged: (number: number) => void): string {
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  let pem = "";
  for (const [i, [head = "", body = ""]] of [...text.matchAll(pemBlock)].entries()) {
    const label = head.includes("TRUSTED CERTIFICATE-") ? "TRUSTED CERTIFICATE" : "CERTIFICATE";
    const lines = fromBase64(body)
      .toString("base64")
      .replace(/.{1,64}/g, "$&\n");
    const block = `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
    try {
      new X509Certificate(block);
      pem += block;
    } catch {
      onDamaged(i + 1);
    }
  }
  return pem;
}

function fromDer(bytes: Buffer, fault: string): string {
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  let pem = "";
  try {
    for (let der = bytes; der.length > 0; ) {
      if (der.readUInt16BE(0) !== derStart) throw new Error("not a certificate");
      const size = derHead + der.readUInt16BE(2);
      pem += new X509Certificate(der.subarray(0, size)).toString();
      der = der.subarray(size);
    }
  } catch (cause) {
    throw new TypeError(fault, { cause });
  }
  return pem;
}

/** @internal Returns the text of a connection's error, with the remedy if the authority is wrong. */
export function explain({ code, message }: { code?: string; message?: string }): string {
  if (!wrongAuthority.test(code ?? "")) return message || String(code);
  const cause = "the certificate of the node is not from an authority in KELPIE_CA or ca (without them: of the system)";
  return `${cause}; take the current variables: ${message}`;
}
