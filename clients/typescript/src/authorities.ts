// The option ca and KELPIE_CA. Both can hold certificates inline: as base64url of their DER.

/** Such certificates, also damaged ones, and no usual name of a file. Go and Python have the same rule. */
const looksInline = /^MII[^./\\]*$|.{256}/s;
const derStart = 0x3082; // a sequence whose length follows in two bytes
const derHead = 4;
const wrongAuthority =
  /^(UNABLE_TO_GET_ISSUER_CERT|UNABLE_TO_VERIFY_LEAF_SIGNATURE|CERT_SIGNATURE_FAILURE)|SELF_SIGNED_CERT/;

/** @internal Returns the authorities as PEM, or undefined for the usual ones. */
export function authoritiesOf(
  option: string | Uint8Array | undefined,
  variable: string | undefined,
): string | undefined {
  const content = option ?? (variable ? readVariable(variable) : undefined);
  const text = typeof content === "object" ? new TextDecoder().decode(content) : content;
  if (text === undefined || text.includes("-----BEGIN")) return text;
  const word = unquoted(text);
  if (option === undefined || !word.startsWith("MII")) {
    throw new TypeError("ca: must be the content of a PEM file, and KELPIE_CA its name; or else one word MII...");
  }
  return decode(word, `ca: the certificate of ${word.length} characters is cut or damaged; copy it again`);
}

function unquoted(text: string): string {
  return text.replace(/^["'`\s]+|["'`\s]+$/g, "");
}

function readVariable(value: string): Uint8Array | string {
  const word = unquoted(value);
  try {
    return process.getBuiltinModule("node:fs").readFileSync(value);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    if (!looksInline.test(word)) throw Object.assign(new TypeError(`KELPIE_CA: ${message}`, { cause }), { code });
  }
  const fault = "names no file, and as a certificate it is cut or damaged; copy it again";
  return decode(word, `KELPIE_CA: the value of ${word.length} characters ${fault}`);
}

/** It parses each certificate, since node:tls ignores a damaged one. */
function decode(word: string, fault: string): string {
  if (!/^MII[\w-]+=*$/.test(word)) throw new TypeError(fault);
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  let pem = "";
  try {
    for (let der = Buffer.from(word, "base64url"); der.length > 0; ) {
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
