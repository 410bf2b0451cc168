import { check, checkOptions, NONE } from "./input";
import type { Ask } from "./question";

// Unlike `instanceof`, these marks also tell the classes of another copy of this package.
const RETRY = Symbol.for("posthouse.Retry");
const HANDLER_ERROR = Symbol.for("posthouse.HandlerError");
/** @internal */
export const ASK = Symbol.for("posthouse.Ask");

/** A failure of an agent. A wrong argument is a `TypeError`, and an aborted operation rejects with its signal's reason. */
export class PosthouseError extends Error {
  override name = "PosthouseError";
  /** With the code `call_failed`: the class of the handler's error, such as `RangeError`. A worker of 0.2.0 names none. */
  readonly type?: string;
  /** The data of a `HandlerError`. With the code `invalid_request`: `{ path }`, which names the field. */
  readonly data?: unknown;
  /** From `submit`: the key of the call, which the relay may have stored all the same. */
  readonly key?: string;
  /** The id of the call that has failed, for `posthouse queue call ID`. It is also the last line of `stack`. */
  readonly callId?: string;
  /** With the code `overloaded`: the time after which to call again. */
  readonly retryAfterMs?: number;

  constructor(
    message: string,
    /** For programs: `timeout`, `call_failed`, `dead_letter`, `unauthorized`, `messages_lost`, `closed` and so on. */
    readonly code: string,
    /** What to do; empty when only waiting helps. */
    readonly remedy: string = "",
    /** Tells apart the causes of one code, such as `directory_in_use` for `conflict`; mostly empty. */
    readonly reason: string = "",
  ) {
    super(message);
  }
}

/** A handler throws this to have its call attempted again: after `afterMs`, else after the skill's backoff. */
export class Retry extends Error {
  override name = "Retry";
  /** false: the attempt is not used up, as for a rate limit. The call's deadline still holds. */
  readonly counts: boolean;
  /** No call of the skill starts during `afterMs`, which must be positive. That pause lasts an hour at most. */
  readonly pauseSkill: boolean;

  constructor(
    /** Time before the next attempt. With 0 the skill's backoff applies. */
    readonly afterMs: number = 0,
    options: { counts?: boolean; pauseSkill?: boolean } = NONE,
  ) {
    super("the call is to be attempted again");
    check(afterMs, "time", "afterMs");
    this.counts = checkOptions(options, { counts: "flag", pauseSkill: "flag" }).counts ?? true;
    this.pauseSkill = options.pauseSkill ?? false;
    if (this.pauseSkill) check(afterMs, "period", "with pauseSkill, afterMs");
    Object.defineProperty(this, RETRY, { value: true });
  }
}

/** A handler throws this, or a subclass, to fail its call with data for the caller. */
export class HandlerError extends Error {
  /**
   * A value of JSON, of at most 64 KiB. If it cannot be sent, the error arrives without it, and its message says why.
   */
  readonly data?: unknown;

  constructor(message: string, options: { data?: unknown; cause?: unknown } = NONE) {
    super(message, checkOptions(options, { data: "any", cause: "any" }) as ErrorOptions);
    this.name = new.target.name;
    this.data = options.data;
    Object.defineProperty(this, HANDLER_ERROR, { value: true });
  }
}

/** @internal The handler's own request does not fit. The `invalid_request` of a nested call is a plain `PosthouseError`. */
export class InvalidRequest extends PosthouseError {
  override readonly data: { path: string };

  constructor(message: string, path = "") {
    super(message, "invalid_request");
    this.data = { path };
  }
}

/** @internal */
export function isAsk(error: unknown): error is Ask {
  return ASK in Object(error);
}

/** @internal */
export function isRetry(error: unknown): error is Retry {
  return RETRY in Object(error);
}

/** @internal */
export function isHandlerError(error: unknown): error is HandlerError {
  return HANDLER_ERROR in Object(error);
}

/** @internal */
export function closedError(): PosthouseError {
  return new PosthouseError("runtime error: the agent or channel was closed here", "closed");
}

/** @internal The code of an error of this package or of Node.js. */
export function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | null | undefined)?.code;
}

/** @internal A program may throw a value that has no text. */
export function describe(error: unknown): string {
  try {
    return String(error);
  } catch {
    return typeof error;
  }
}
