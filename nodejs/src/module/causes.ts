// Translates the runtimes' errors of sockets into the body of CLOSED.

import { codeOf } from "../errors";

export interface Cause {
  text: string;
  reason?: string;
}

/** The native library's words. A runtime's own text repeats the address. */
const SYSTEM_TEXTS = new Map<unknown, string>([
  ["ECONNREFUSED", "Connection refused"],
  ["ECONNRESET", "Connection reset by peer"],
  ["EHOSTUNREACH", "No route to host"],
  ["ENETUNREACH", "Network is unreachable"],
  ["ENOTFOUND", "Name or service not known"],
  ["EAI_AGAIN", "Temporary failure in name resolution"],
  ["EPIPE", "Broken pipe"],
  ["ETIMEDOUT", "Connection timed out"],
]);
/** The first pattern that matches an error's code and text gives the reason. */
const TLS_REASONS: [RegExp, string][] = [
  [/NO_APPLICATION_PROTOCOL/, "no_shared_protocol"],
  [/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|RECORD_LAYER_FAILURE/, "not_tls"],
  [/alert.*(certificate|unknown.?ca)/i, "certificate_refused"],
  [/alert/i, "tls_alert"],
];
const ALERT_RECORD = 21;
const HANDSHAKE_RECORD = 22;
const NO_APPLICATION_PROTOCOL = 120;

export function systemCause(error: Error): Cause {
  return { text: SYSTEM_TEXTS.get(codeOf(error)) ?? error.message };
}

export function untrusted(text: string): Cause {
  return { text: `certificate verify failed: ${text}`, reason: "untrusted_certificate" };
}

/** `isUnverified`: the runtime has named a fault of the certificate. Deno says so only in the error. */
export function tlsCause(error: Error & { reason?: string }, isUnverified: boolean): Cause {
  const text = error.reason ?? error.message;
  if (isUnverified) return untrusted(text);
  if (SYSTEM_TEXTS.has(codeOf(error))) return systemCause(error);
  const words = `${codeOf(error)} ${text}`;
  const reason = TLS_REASONS.find(([pattern]) => pattern.test(words))?.[1];
  if (reason) return { text, reason };
  return /cert/i.test(words) ? untrusted(text) : { text, reason: "tls_failed" };
}

/** Judges a server's first bytes. Bun shows them, and reports each failed handshake as a certificate without a name. */
export function greetingCause(bytes: Uint8Array): Cause | undefined {
  if (bytes[0] === HANDSHAKE_RECORD) return undefined;
  if (bytes[0] !== ALERT_RECORD) return { text: "wrong version number", reason: "not_tls" };
  return { text: `alert ${bytes[6]}`, reason: bytes[6] === NO_APPLICATION_PROTOCOL ? "no_shared_protocol" : "tls_alert" };
}
