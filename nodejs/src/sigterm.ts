// Tells `Agent.serve` of SIGTERM, unless the program handles that signal itself. The signal still ends the process.

import { setTimeout } from "node:timers";
import { isMainThread } from "node:worker_threads";
import { seconds } from "./input";
import { addon } from "./native";
import { deno, STOP_SIGNAL } from "./runtime";

/** Marks the listener of each copy of this package. */
const OURS = Symbol.for("posthouse.sigterm");
/** Time that the program gets to end by itself after the last drain. */
const EXIT_MS = 10_000;
/** What a shell reports for a process that SIGTERM has ended. */
const EXIT_STATUS = 143;

const servers = new Set<{ graceMs: number; drain: () => void }>();
let isTerminating = false;
/** Deno calls listeners in the order of their addition, so one that was added by `once` may be gone before ours runs. */
let hasJustListened = false;

function programListens(): boolean {
  return hasJustListened || process.listeners(STOP_SIGNAL).some((other) => !(OURS in other));
}

/** A blocked event loop gets the longest grace period, and a second more. */
function resetWatchdog(): void {
  const limits = [...servers].map(({ graceMs }) => Math.ceil(seconds(graceMs)) + 1);
  addon.resetWatchdog(programListens() ? 0 : Math.max(0, ...limits));
}

function noteListener(event: unknown, other: object): void {
  if (event === STOP_SIGNAL && !(OURS in other)) addon.resetWatchdog(0);
}

function noteRemoval(event: unknown, other: object): void {
  if (event !== STOP_SIGNAL || OURS in other) return;
  hasJustListened = true;
  queueMicrotask(() => (hasJustListened = false));
}

function receiveSignal(): void {
  resetWatchdog();
  if (programListens()) {
    // Some libraries raise the signal again, but only when nobody else listens.
    process.removeListener(STOP_SIGNAL, receiveSignal);
  } else if (!isTerminating) {
    isTerminating = true;
    servers.forEach(({ drain }) => drain());
  }
}
Object.defineProperty(receiveSignal, OURS, { value: true });

function listen(): void {
  // Ahead of the program's listeners, because one that was added by `once` is gone after its turn.
  process.prependListener(STOP_SIGNAL, receiveSignal);
  process.prependListener("newListener", noteListener);
  if (deno) process.prependListener("removeListener", noteRemoval);
  if (process.listeners(STOP_SIGNAL).length === 1) addon.installWatchdog();
}

function unlisten(): void {
  process.removeListener(STOP_SIGNAL, receiveSignal);
  process.removeListener("newListener", noteListener);
  process.removeListener("removeListener", noteRemoval);
  // Another copy of the package may still drain.
  if (isTerminating && process.listeners(STOP_SIGNAL).length === 0) {
    setTimeout(() => process.exit(EXIT_STATUS), EXIT_MS).unref();
  }
}

/** Returns a function to call when the serving has ended. A worker thread gets no signals. */
export function onSigterm(graceMs: number, drain: () => void): () => void {
  if (!isMainThread) return () => {};
  const server = { graceMs, drain };
  if (servers.size === 0) listen();
  servers.add(server);
  resetWatchdog();
  if (isTerminating) setImmediate(drain);
  return () => {
    servers.delete(server);
    if (servers.size === 0) unlisten();
    resetWatchdog();
  };
}
