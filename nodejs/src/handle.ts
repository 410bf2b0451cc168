// The types of a caller.

import { WaitOptions } from "./input";

/** The options of `Agent.call` and `Agent.stream`. Aborting, and the end of `waitMs`, cancel a call unless it has a key. */
export interface CallOptions extends WaitOptions {
  /** The call's deadline. Default: 60 s. */
  timeoutMs?: number;
  /** Time for which this program waits. Default: until the deadline. */
  waitMs?: number;
  /** An idempotency key: calls of one agent name with one key share one result. */
  key?: string;
  /** Rejects with the code `key_reused` if the key was used with another request. */
  strictKey?: boolean;
  /** Calls with one affinity key go to the same worker while that is healthy. The relay sees only a keyed hash. */
  affinity?: string;
  /** Like `affinity`, and the calls of a group also run one at a time, in order. */
  group?: string;
  /** This call's own limit of attempts. It can only lower the skill's. */
  attempts?: number;
  /** A W3C trace context for the handler. */
  traceparent?: string;
  /** The vendors' part of the W3C trace context. */
  tracestate?: string;
}

/** The options of `Agent.submit`. */
export interface SubmitOptions extends CallOptions {
  /** The call's deadline, counted from the end of `delayMs`. Default: an hour. */
  timeoutMs?: number;
  /** Time for which this program waits while the relay stores nothing more of the request. Default: 60 s. */
  waitMs?: number;
  /** An idempotency key; a random one by default. */
  key?: string;
  /** Time before the call may run. */
  delayMs?: number;
}

/** Limits a wait. The call goes on when the wait is given up. */
export interface HandleOptions {
  /** Aborts the wait. The promise then rejects with the signal's reason. */
  signal?: AbortSignal;
  /** Rejects with the code `timeout` after this time; `Infinity`: never. */
  waitMs?: number;
}

/** How far a call has come. */
export interface CallStatus<Progress = unknown> {
  /** `unknown`: the relay has no call with this key, or no longer. */
  state: "unknown" | "waiting" | "delayed" | "running" | "succeeded" | "failed" | "cancelled" | "dead_letter";
  /** The number of attempts so far. */
  attempt: number;
  /** What the latest attempt has last passed to `Call.reportProgress`, also after its end. */
  progress?: Progress;
  /** The state in words. */
  detail: string;
  /** The error code of a call that has failed; else empty. */
  code: string;
}

/** A call with a key. No method starts the call. */
export interface CallHandle<Result = unknown> {
  /** The name of the skill that was called. */
  readonly skill: string;
  /** The call's idempotency key, by which `Agent.handle` finds the call again. */
  readonly key: string;
  /** Asks the relay how far the call has come. Waits 30 s for the relay by default. */
  status<Progress = unknown>(options?: HandleOptions): Promise<CallStatus<Progress>>;
  /** Settles as `Agent.call` does, by default when the call ends. An unknown key rejects with the code `not_found`. */
  result(options?: HandleOptions): Promise<Result>;
  /** The parts of the result from the first one on, as they come. */
  stream<Part = unknown>(options?: HandleOptions): AsyncIterableIterator<Part>;
  /** Cancels the call unless it has ended, and resolves to whether the relay had it. Waits 30 s for the relay by default. */
  cancel(options?: HandleOptions): Promise<boolean>;
  /**
   * Erases the call at the relay with its request, result and progress, and frees its key. A call that has not ended is
   * cancelled. Resolves to whether the relay had the call. Waits 30 s for the relay by default.
   */
  erase(options?: HandleOptions): Promise<boolean>;
}
