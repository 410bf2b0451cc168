// The types of a caller.

import { WaitOptions } from "./input";
import { Question, QuestionHandler } from "./question";

/** The options of `Agent.call` and `Agent.stream`. Aborting, and the end of `waitMs`, cancel a call unless it has a key. */
export interface CallOptions extends WaitOptions {
  /** The call's deadline, with the waits for answers. Default: 60 s. More than 7 days, but for `Infinity`, logs a warning. */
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
  /**
   * W3C baggage for the handler. By default, OpenTelemetry's baggage is sent if the program has registered a tracer provider, a
   * context manager and a propagator for W3C Trace Context and Baggage. A partner's worker gets it too, unless you pass `""`.
   */
  baggage?: string;
  /** The address of the only worker that may run the call. If that worker is gone, the call rejects with `worker_gone`. */
  worker?: string;
  /** The call takes one of its worker's `controlSlots`, if the worker has any. */
  control?: boolean;
  /** The user for whom this agent calls. Users take turns, and each has its own keys, groups and affinity keys. */
  user?: string;
  /** Answers the handler's questions. Without it, a question fails the call with the error type `Unanswerable`. */
  onQuestion?: QuestionHandler;
}

/** The options of `Agent.submit`. */
export interface SubmitOptions extends Omit<CallOptions, "onQuestion"> {
  /** The call's deadline, counted from the end of `delayMs`. Default: an hour. */
  timeoutMs?: number;
  /** Time for which this program waits while the relay stores nothing more of the request. Default: 60 s. */
  waitMs?: number;
  /** An idempotency key; a random one by default. */
  key?: string;
  /** Time before the call may run. */
  delayMs?: number;
  /** false: nobody will answer, so a question fails the call at once. */
  questions?: boolean;
}

/** Limits a wait. The call goes on when the wait is given up. */
export interface HandleOptions {
  /** Aborts the wait. The promise then rejects with the signal's reason. */
  signal?: AbortSignal;
  /** Rejects with the code `timeout` after this time; `Infinity`: never. */
  waitMs?: number;
}

/** The options of `CallHandle.result` and `CallHandle.stream`. */
export interface ResultOptions extends HandleOptions {
  /** Answers the handler's questions. Without it, the wait goes on until somebody else has answered; a child's throws `Ask`. */
  onQuestion?: QuestionHandler;
}

/** The options of `CallHandle.answer`. */
export interface AnswerOptions extends HandleOptions {
  /** The user who answers, for the handler's `Call.answeredBy`. Default: the handle's. */
  user?: string;
}

/** The options of `CallHandle.events`. */
export interface EventOptions extends HandleOptions {
  /** The cursor of the last part that the program has. Default: the events begin with the first part. */
  after?: string;
}

/** An event of a call. After `restart`, drop the parts so far: the result begins again. */
export type CallEvent<Part = unknown> =
  | { type: "part"; value: Part; cursor: string }
  | { type: "restart" }
  | { type: "question"; question: Question };

/** How far a call has come. */
export interface CallStatus<Progress = unknown> {
  /** `unknown`: the relay has no call with this key, or no longer. */
  state: "unknown" | "waiting" | "delayed" | "running" | "asking" | "succeeded" | "failed" | "cancelled" | "dead_letter";
  /** The number of attempts so far. */
  attempt: number;
  /** What the latest attempt has last passed to `Call.reportProgress`, also after its end. */
  progress?: Progress;
  /** The state in words. */
  detail: string;
  /** The error code of a call that has failed; else empty. */
  code: string;
  /** The call's id. */
  id: string;
  /** With the state `asking`: the open question. */
  question?: Question;
  /**
   * `pending` until a worker has cancelled the children of an ended call and has run the skill's `onAbort`, and then `done` or
   * `failed`. It is empty if the call is open or has required neither.
   */
  lastTurn: "" | "pending" | "done" | "failed";
}

/** A call with a key. No method starts the call. */
export interface CallHandle<Result = unknown> {
  /** The name of the skill that was called. */
  readonly skill: string;
  /** The call's idempotency key, by which `Agent.handle` finds the call again. */
  readonly key: string;
  /** The user whose own the key is, if there is one. `Agent.handle` requires it too. */
  readonly user?: string;
  /** The call's id. A handle from `Agent.handle` has it after the first status, part, question or error. */
  readonly id?: string;
  /** The address of the worker that has run a session's call, once the result is read. */
  readonly worker?: string;
  /** Asks the relay how far the call has come. Waits 30 s for the relay by default. */
  status<Progress = unknown>(options?: HandleOptions): Promise<CallStatus<Progress>>;
  /** Settles as `Agent.call` does, by default when the call ends. An unknown key rejects with the code `not_found`. */
  result(options?: ResultOptions): Promise<Result>;
  /** The parts of the result from the first one on, as they come. */
  stream<Part = unknown>(options?: ResultOptions): AsyncIterableIterator<Part>;
  /** The parts with their cursors, the restarts and the questions, as they come. A cursor is valid in any process. */
  events<Part = unknown>(options?: EventOptions): AsyncIterableIterator<CallEvent<Part>>;
  /** Waits until the call has an open question. Resolves to undefined if the call has ended, in any way. */
  question<Value = unknown>(options?: HandleOptions): Promise<Question<Value> | undefined>;
  /**
   * Answers a question, and resolves once the relay has stored the answer. Waits 30 s for the relay by default.
   *
   * @param question The question, or its id.
   * @param answer Text, a file or a value of JSON other than null, of at most 1 MiB.
   * @throws `PosthouseError` if the answer does not fit the schema (`invalid_request`), which leaves the question open, or if
   *   the question has another answer or its call has ended (`question_closed`).
   */
  answer(question: Question | string, answer: unknown, options?: AnswerOptions): Promise<void>;
  /** Cancels the call unless it has ended, and resolves to whether the relay had it. Waits 30 s for the relay by default. */
  cancel(options?: HandleOptions): Promise<boolean>;
  /**
   * Erases the call at the relay with its request, result and progress, and frees its key. A call that has not ended is
   * cancelled. Resolves to whether the relay had the call. Waits 30 s for the relay by default.
   */
  erase(options?: HandleOptions): Promise<boolean>;
}
