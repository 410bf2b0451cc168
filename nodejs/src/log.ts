import { Feed } from "./feed";
import { check } from "./input";

/** A connect, a loss, a retry, or the failure of a handler. */
export interface LogEvent {
  /** The severity. The default logger writes only warnings. */
  level: "debug" | "info" | "warning";
  /** The name of the agent that the event concerns. */
  agent: string;
  /** The log line. */
  text: string;
  /** What a handler has thrown. */
  error?: unknown;
}

let logger = ({ level, agent, text, error }: LogEvent): void => {
  if (level === "warning") console.warn("posthouse: %s: %s", agent, text, error ?? "");
};
const events = new Feed("events", (event: LogEvent) => event.agent);

/**
 * Replaces the default logger, which writes warnings to standard error. If the package is loaded several times, as by Jest,
 * each instance's logger gets the events of its own agents. A blocked event loop is still reported on standard error, because
 * no logger can run.
 */
export function setLogger(listener: (event: LogEvent) => void): void {
  logger = check(listener, "function", "the logger");
}

/** @internal A logger that throws does not disturb the caller. */
export function log(event: LogEvent): void {
  queueMicrotask(() => logger(event));
}

/** @internal Passes the library's events about an agent to the logger, until the returned function is called. */
export function forwardEvents(agentName: string): () => void {
  return events.subscribe(agentName, log);
}
