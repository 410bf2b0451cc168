// The facts of the record PROCESS.

import { hostname } from "node:os";
import { homeFolder, isPermitted, isWindows } from "../runtime";
import { jsonBytes } from "./records";

const VARIABLES = /^(POSTHOUSE_|SSL_CERT_|REQUEST_METHOD$)|_(PROXY|proxy)$/;
/** From this size, the runtime's cryptography is faster than the module's, although each use has a fixed cost. */
const BULK_BYTES = 512;

function homeOrEmpty(): string {
  try {
    return homeFolder();
  } catch {
    return "";
  }
}

export function processFacts(): Buffer {
  // Windows ignores the case of a variable's name.
  const names = Object.keys(process.env).map((name) => (isWindows ? name.toUpperCase() : name));
  return jsonBytes({
    host: isPermitted({ name: "sys", kind: "hostname" }) ? hostname() : process.env.HOSTNAME ?? "unknown",
    pid: process.pid,
    home: homeOrEmpty(),
    variables: Object.fromEntries(names.filter((name) => VARIABLES.test(name)).map((name) => [name, process.env[name]])),
    bulk_bytes: BULK_BYTES,
    shares_claims: true,
    pause_remedy: "check whether the process was suspended or short of CPU, or raise leaseMs",
  });
}
