import { check } from "./input";
import { answerOf, begin } from "./native";

/** A connect, a loss, a retry, or the failure of a handler. */
export interface LogEvent {
  level: "debug" | "info" | "warning";
  agent: string;
  text: string;
  /** What a handler has thrown. */
  error?: unknown;
}

let logger = ({ level, agent, text, error }: LogEvent): void => {
  if (level === "warning") console.warn("posthouse: %s: %s", agent, text, error ?? "");
};
let isForwarding = false;

/** Replaces the default logger, which writes warnings to standard error. */
export function setLogger(listener: (event: LogEvent) => void): void {
  logger = check(listener, "function", "the logger");
}

/** @internal A logger that throws does not disturb the caller. */
export function log(event: LogEvent): void {
  queueMicrotask(() => logger(event));
}

/** @internal Passes the library's events to the logger from now on, without keeping the process alive. */
export async function forwardEvents(): Promise<void> {
  if (isForwarding) return;
  isForwarding = true;
  for (;;) (await answerOf(begin("events", {}))).fields.events.forEach(log);
}
