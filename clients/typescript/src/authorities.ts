// Reads the certificate authorities that the client trusts when it reaches nodes (Kelpie's servers) over TLS.
//
// Nodes often have a certificate from a private authority, which the user names in the option `ca` or the variable
// KELPIE_CA. Both take the text of a PEM file, or the single word that Kelpie prints, which is DER in base64url.
// KELPIE_CA can also name a file. That file is read again when a certificate is rejected, so that a running process
// picks up a new authority without a restart.

import type { Route } from "./transport.js";
import { warnOnce } from "./values.js";

const wrongAuthority =
  /^(UNABLE_TO_GET_ISSUER_CERT|UNABLE_TO_VERIFY_LEAF_SIGNATURE|CERT_SIGNATURE_FAILURE)|SELF_SIGNED_CERT/;
/** The error codes after which the file is read again. They include expiry, which a new file can also fix. */
const unverified = /CERT|^UNABLE_TO_VERIFY|^INVALID_CA/;

/** @internal Returns the authorities as PEM, and their file if there is one. If none are set, it returns {}. */
export function authoritiesOf(
  option: string | Uint8Array | undefined,
  variable: string | undefined,
): Pick<Route, "ca" | "caFile"> {
  if (option !== undefined) return { ca: asPem(option, "ca") };
  if (!variable) return {};
  const fs = process.getBuiltinModule("node:fs");
  if (!fs.existsSync(variable)) {
    const [start = ""] = variable.split("\n");
    return { ca: asPem(variable, `KELPIE_CA: "${start.slice(0, 100)}" names no file, and`) };
  }
  const caFile = process.getBuiltinModule("node:path").resolve(variable);
  return { ca: readFile(caFile), caFile };
}

/** @internal If `cause` is a rejected certificate, reads the route's CA file again and updates `route.ca`. */
export function renewAuthorities(route: Route, cause: unknown): void {
  if (!route.caFile || !unverified.test(String((cause as { code?: unknown } | undefined)?.code))) return;
  try {
    route.ca = readFile(route.caFile);
  } catch (error) {
    warnOnce(`KELPIE_CA cannot be read again, so the old authorities stay: ${(error as Error).message}`);
  }
}

function readFile(path: string): string {
  return asPem(process.getBuiltinModule("node:fs").readFileSync(path), `KELPIE_CA: ${path}`);
}

/** Returns certificates as PEM, the only form that node:tls takes. `subject` begins the text of the error. */
function asPem(content: string | Uint8Array, subject: string): string {
  const text = typeof content === "string" ? content : new TextDecoder().decode(content);
  const isPem = text.includes("-----BEGIN");
  if (isPem && typeof globalThis.process?.getBuiltinModule !== "function") return text; // only fetch is used
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  try {
    if (isPem) {
      new X509Certificate(text); // node:tls would ignore a damaged text without an error
      return text;
    }
    let der = typeof content === "string" ? Buffer.from(content, "base64url") : content;
    let pem = "";
    do {
      const certificate = new X509Certificate(der);
      pem += certificate.toString();
      der = der.subarray(certificate.raw.length);
    } while (der.length > 0);
    return pem;
  } catch (cause) {
    const remedy = "give the text of a PEM file, or copy the value again";
    throw new TypeError(`${subject} has no whole certificate: ${remedy}`, { cause });
  }
}

/** @internal Returns the text of a connection's error, with the remedy if the authority is wrong. */
export function explain({ code, message }: { code?: string; message?: string }): string {
  if (!wrongAuthority.test(code ?? "")) return message || String(code);
  const cause = "the certificate of the node is not from an authority in KELPIE_CA or ca (without them: of the system)";
  return `${cause}; take the current variables: ${message}`;
}
