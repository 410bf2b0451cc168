// A value that a handler throws becomes a question, another attempt, or an error for the caller.

import { codeOf, describe, InvalidRequest, isAsk, isHandlerError, isRetry, Retry } from "./errors";
import { FailCommand } from "./frames";
import { toJson } from "./json";
import { Ask } from "./question";
import { RetryPolicy } from "./skill";

/** Bytes of an error's data that its caller gets, and characters of its type's name. */
const DATA_BYTES = 64 << 10;
const TYPE_CHARACTERS = 128;
const CONNECTION_CODES = new Set<unknown>(["ECONNABORTED", "ECONNREFUSED", "ECONNRESET", "EPIPE", "UND_ERR_SOCKET"]);

export interface Failure extends FailCommand {
  text: string;
}

/** The errors inside an AggregateError, at any depth; else the error itself. */
function unwrap(error: unknown, seen = new Set<unknown>()): unknown[] {
  const group = error as AggregateError | undefined;
  if (group?.name !== "AggregateError" || !Array.isArray(group.errors) || group.errors.length === 0) return [error];
  if (seen.has(group)) return [error];
  seen.add(group);
  return group.errors.flatMap((inner) => unwrap(inner, seen));
}

/** A subclass that sets no `name` inherits that of its base, so its own comes from the constructor. */
function typeName(error: unknown): string {
  if (typeof error !== "object" || error === null) return typeof error;
  const { name, constructor } = error as Error;
  const isNamed = Object.hasOwn(error, "name") || constructor?.name === "DOMException";
  return describe((isNamed ? name : constructor?.name) || "Error").replaceAll("\0", "").slice(0, TYPE_CHARACTERS);
}

/** `fetch` throws a TypeError whose cause has the code. */
function isConnectionError(error: unknown): boolean {
  return CONNECTION_CODES.has(codeOf(error)) || CONNECTION_CODES.has(codeOf((error as Error | undefined)?.cause));
}

function matches(policy: RetryPolicy | undefined, error: unknown): boolean {
  if (!policy) return false;
  const { on = isConnectionError } = policy;
  return typeof on === "function" ? Boolean(on(error)) : on.some((type) => error instanceof type);
}

/** Data that cannot be sent is left out, and the text says why. */
function withData(failure: Failure, error: unknown): Failure {
  if (!isHandlerError(error)) return failure;
  try {
    const errorData = error.data === undefined ? "" : toJson(error.data);
    if (Buffer.byteLength(errorData) > DATA_BYTES) throw new RangeError(`the JSON has more than ${DATA_BYTES} bytes`);
    return { ...failure, errorData };
  } catch (cause) {
    return { ...failure, text: `${failure.text} (the error's data cannot be sent: ${describe(cause)})` };
  }
}

/** Of several errors, one that is not retried decides, and then the first question. It does not throw. */
export function judge(thrown: unknown, policy?: RetryPolicy): Ask | Retry | Failure {
  try {
    const errors = unwrap(thrown);
    const invalid = errors.find((error): error is InvalidRequest => error instanceof InvalidRequest);
    if (invalid) {
      return { text: invalid.message, code: invalid.code, errorType: "InvalidRequest", errorData: JSON.stringify(invalid.data) };
    }
    const final = errors.filter((error) => !isAsk(error) && !isRetry(error) && !matches(policy, error));
    const ask = errors.find(isAsk);
    if (ask && final.length === 0) return ask;
    const retries = errors.filter(isRetry);
    if (retries.length > 0 && final.length === 0) {
      // One call's long wait must not become the pause of the whole skill.
      const pauses = retries.filter((retry) => retry.pauseSkill);
      const pauseSkill = pauses.length > 0;
      const afterMs = (pauseSkill ? pauses : retries).reduce((longest, retry) => Math.max(longest, retry.afterMs), 0);
      return new Retry(afterMs, { counts: errors.some((error) => !isRetry(error) || error.counts), pauseSkill });
    }
    const reported = final.length > 0 ? final : errors;
    const failure = {
      text: reported.map(describe).join("; "),
      code: codeOf(reported[0]) === "too_large" ? "too_large" : "",
      errorType: typeName(reported[0]),
      isRetryable: final.length === 0,
    };
    return withData(failure, reported[0]);
  } catch (error) {
    return { text: `${describe(thrown)} (the retry policy has failed too: ${describe(error)})` };
  }
}
