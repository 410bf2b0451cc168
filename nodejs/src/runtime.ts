// The differences between Node.js, Deno and Bun, and between systems.

import { homedir } from "node:os";

/** The parts of the global `Deno` that the package uses. */
interface DenoApi {
  permissions: { querySync(permission: object): { state: string } };
  openSync(path: string, options: object): { tryLockSync?(isExclusive: boolean): boolean; close(): void };
  addSignalListener(signal: string, listener: () => void): void;
  removeSignalListener(signal: string, listener: () => void): void;
}

export const deno = (globalThis as { Deno?: DenoApi }).Deno;
export const isBun = "bun" in process.versions;
export const isWindows = process.platform === "win32";
/** Asks a process to stop. Windows has no SIGTERM, and reports Ctrl-Break as SIGBREAK. */
export const STOP_SIGNAL = isWindows ? "SIGBREAK" : "SIGTERM";

/** Whether Deno has granted a permission that the package can do without. Using it regardless would prompt the user. */
export function isPermitted(permission: { name: string; kind?: string; path?: string }): boolean {
  return !deno || deno.permissions.querySync(permission).state === "granted";
}

/** Throws for a user without a home. `homedir` reads the same variable, but in Deno it requires a further permission. */
export function homeFolder(): string {
  return process.env[isWindows ? "USERPROFILE" : "HOME"] || homedir();
}
