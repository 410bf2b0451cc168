// The CAs of a TLS connection. Left alone, a runtime would trust its built-in list, and not the system's.

import { X509Certificate } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import * as tls from "node:tls";
import { isPermitted, isWindows } from "../runtime";

/** The bundles of Debian, Fedora, openSUSE and Alpine. */
const BUNDLES = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/ssl/cert.pem",
];
/** The names that `openssl rehash` gives. */
const HASHED_NAME = /^[0-9a-f]{8}\.\d+$/;
/** Beyond this number of contexts, all are dropped. */
const CONTEXTS = 32;

/** The field `tls` of DIAL and SECURE. */
export interface TlsOrder {
  name: string;
  ca?: string;
  more_ca?: string;
}

function certificatesIn(pem = ""): string[] {
  return pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
}

/** A source that cannot be read has no CAs, as in OpenSSL. */
function readOrSkip(path: string, read: () => string[]): string[] {
  try {
    return isPermitted({ name: "read", path }) ? read() : [];
  } catch {
    return [];
  }
}

function fromFile(path: string): string[] {
  return readOrSkip(path, () => certificatesIn(readFileSync(path).toString()));
}

function fromDirectory(path: string): string[] {
  const names = readOrSkip(path, () => readdirSync(path));
  return names.filter((name) => HASHED_NAME.test(name)).flatMap((name) => fromFile(join(path, name)));
}

function fromSystem(): string[] {
  for (const path of isWindows || process.platform === "darwin" ? [] : BUNDLES) {
    const found = fromFile(path);
    if (found.length > 0) return found;
  }
  // Only newer runtimes can read the stores of Windows and macOS.
  const stored = isPermitted({ name: "sys" }) ? tls.getCACertificates?.("system") : undefined;
  return [...tls.rootCertificates, ...(stored ?? [])];
}

/** Throws unless TLS can use the CAs. A context would skip a damaged one without an error. */
export function checkCas(pem: string): void {
  const parsed = certificatesIn(pem).map((certificate) => new X509Certificate(certificate));
  if (parsed.length === 0) throw new Error("there is no certificate");
}

/** Whether one of the CAs has signed the certificate itself. Bun adds its built-in CAs to the given ones, and hides the chain. */
export function isIssuedBy(pem: string, certificate: Uint8Array): boolean {
  const leaf = new X509Certificate(certificate);
  return certificatesIn(pem).some((ca) => {
    try {
      return leaf.verify(new X509Certificate(ca).publicKey);
    } catch {
      return false;
    }
  });
}

export class Trust {
  /** The program's `SSL_CERT_DIR`. */
  directories = "";
  private readonly contexts = new Map<string, object>();

  /** Returns options of `tls.connect`, or undefined if there is no CA: a runtime may take an empty list for its own. */
  options(order: TlsOrder): object | undefined {
    const key = JSON.stringify([order.ca, order.more_ca, this.directories]);
    if (!this.contexts.has(key)) {
      const options = { ca: this.chooseCas(order), minVersion: "TLSv1.2" };
      if (options.ca.length === 0) return undefined;
      if (this.contexts.size >= CONTEXTS) this.contexts.clear();
      this.contexts.set(key, { ...options, secureContext: tls.createSecureContext(options) });
    }
    return this.contexts.get(key);
  }

  private chooseCas({ ca, more_ca: more }: TlsOrder): string[] {
    if (ca !== undefined) return certificatesIn(ca);
    if (!this.directories) return [...certificatesIn(more), ...fromSystem()];
    // SSL_CERT_FILE replaces the system's bundle, and SSL_CERT_DIR its directory, which has the same CAs.
    const bundle = more === undefined ? fromSystem() : certificatesIn(more);
    return [...bundle, ...this.directories.split(delimiter).flatMap(fromDirectory)];
  }
}
