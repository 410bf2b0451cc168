// The types of a skill's handler.

import { SkillTarget } from "./catalogue";
import { ChildCallOptions, ChildOptions } from "./children";
import { CallHandle } from "./handle";

/** The agent that has made a call. */
export interface Caller {
  /**
   * A key for the caller's data: `tenant/name` if it is verified, which outlasts a redeployment; else `tenant#fingerprint`.
   * With a user, `:` and the user's percent-encoded name follow the tenant.
   */
  id: string;
  /** The name that the caller has signed with its key. */
  name: string;
  /** The caller's tenant, as the relay reports it. */
  tenant: string;
  /** The fingerprint of the caller's key. */
  fingerprint: string;
  /** A trusted root verifies the caller, or `Agent.trust` was given all three. */
  isVerified: boolean;
  /** The user for whom the caller, such as a gateway, says that it acts. */
  user?: string;
}

/** A call at its handler. Only the skill's `inputSchema` checks that the request is an `Input`. */
export interface Call<Input = unknown, State = unknown> {
  /** The request; undefined with `streamInput`, and in `onAbort`. */
  input: Input;
  /** With `streamInput`: the request, part by part. */
  parts(): AsyncIterable<Input>;
  /** The skill's full name. */
  skill: string;
  /** The call's id, which is the same in every attempt. Another request under a used key gets another one. */
  id: string;
  /** The number of this attempt, from 1. An earlier attempt may have had effects. A question does not end one. */
  attempt: number;
  /** The agent that has made the call. */
  caller: Caller;
  /** The call's affinity key, if it has one. */
  affinity?: string;
  /** The call's group, if it has one. */
  group?: string;
  /** The call's deadline, by `Date.now()`. */
  deadline: number;
  /** Aborted when nobody waits for this attempt any more. Nothing else stops a handler. */
  signal: AbortSignal;
  /** The caller's W3C trace context; empty without one. */
  traceparent: string;
  /** The vendors' part of the W3C trace context, or empty. */
  tracestate: string;
  /** The caller's W3C baggage, or empty. */
  baggage: string;
  /** The state of the last `Ask` or `save`, if there is one. */
  state?: State;
  /** The `version` of the skill that has written the state with which this attempt has begun, or empty. */
  stateVersion: string;
  /** The answer to the call's last question, or undefined. It stays until the next question. */
  answer?: unknown;
  /** The user who has given that answer, by the caller's word, if there is one. */
  answeredBy?: string;
  /** In `onAbort`: the code with which the call has ended, such as `cancelled` or `timeout`. */
  abortCode?: string;
  /** Whether the caller answers questions, and the relay stores them. Otherwise `Ask` fails the call at once. */
  canAsk: boolean;
  /** Whether the relay stores states. */
  canSave: boolean;
  /** This worker's address, which all skills of the open agent share. */
  worker: string;
  /** Whether the call has one of the skill's `controlSlots`. */
  isControl: boolean;
  /**
   * Stores a state for the call's later attempts, and resolves once it is durable. The parts so far stay.
   *
   * @param state Bytes, text or a value of JSON, of at most 16 MiB, which only the skill can read.
   * @throws `PosthouseError` if the attempt has ended (`lease_lost`), or `canSave` is false (`unimplemented`).
   */
  save(state: State | null): Promise<void>;
  /**
   * Starts a child, and waits for its result. A child is a job that ends with this call, wherever it runs.
   *
   * @param skill `tenant/skill`, `skill` in the agent's own tenant, or a result of `Agent.search`.
   * @param input As for `Agent.call`.
   * @throws `Ask` if the child has a question: let it end the handler, which starts again from its saved state after the
   *   answer. `PosthouseError` as for `Agent.call`.
   */
  call<Result = unknown>(skill: SkillTarget, input: unknown, options: ChildCallOptions): Promise<Result>;
  /**
   * Starts a child, and resolves once the relay has stored it. The child is cancelled when this call ends in any way.
   *
   * @param skill `tenant/skill`, `skill` in the agent's own tenant, or a result of `Agent.search`.
   * @param input As for `Agent.call`.
   * @returns The child's handle. Without `onQuestion`, its `result` and `stream` throw `Ask` for the child's questions.
   * @throws `PosthouseError` as for `Agent.submit`, or if the call has 1,000 open children (`too_large`).
   */
  submit<Result = unknown>(skill: SkillTarget, input: unknown, options: ChildOptions): Promise<CallHandle<Result>>;
  /** Sets what `CallHandle.status` shows: bytes, text or a value of JSON, of at most 4 KiB. The relay cannot read it. */
  reportProgress(value: unknown): void;
}

/** A result, or its parts. */
type Produced<Output> = Output | AsyncIterable<Output> | IterableIterator<Output>;

/** Returns the result or its promise, or yields its parts. An exception fails the call, unless it is `Retry` or `Ask`. */
export type Handler<Input = unknown, Output = unknown, State = unknown> =
  (call: Call<Input, State>) => Produced<Output> | PromiseLike<Produced<Output>>;

/**
 * Which errors of a handler lead to another attempt, and when. In the last attempt the caller gets the error. An
 * `AggregateError` is retried only if every error inside it would be. It uses up an attempt if any of them would, and the
 * longest `afterMs` among them applies.
 */
export interface RetryPolicy {
  /** Classes of errors, or a predicate; by default refused, reset and broken connections. */
  on?: readonly (abstract new (...args: never[]) => unknown)[] | ((error: any) => boolean);
  /** The pause before the first retry. Default: 250 ms. Each pause has jitter. */
  initialMs?: number;
  /** Each pause is so many times the one before. Default: 2. */
  factor?: number;
  /** The longest pause. Default: 30 s. */
  maximumMs?: number;
}

/** A worker goes on trying while it is `disconnected` or `refused`. Once `stopped`, it needs another `Agent.start`. */
export interface SkillHealth {
  /** The state of the skill's worker. */
  state: "serving" | "starting" | "disconnected" | "refused" | "stalled" | "draining" | "stopped";
  /** Why the skill is not served; else empty. */
  reason: string;
}

/** The state of an agent's skills, from `Agent.health`. */
export interface Health {
  /** The agent is open, and every skill can get calls. */
  isHealthy: boolean;
  /** Why the agent is not healthy; else empty. */
  reason: string;
  /** The state of each skill, by the name that `Agent.skill` was given. */
  skills: Record<string, SkillHealth>;
  /** What runs the agent: the native library, or the WebAssembly module. */
  backend: "native" | "wasm";
}

/** The options of `Agent.skill`. */
export interface SkillOptions<State = unknown> {
  /** What the skill does. The relay reads it, as it does the tags, the version, the examples and the schemas. */
  description?: string;
  /** Tags by which `Agent.search` and `Agent.discover` can find the skill. */
  tags?: Readonly<Record<string, string>>;
  /** The skill's version, in any form. */
  version?: string;
  /** Example requests: text or values of JSON. A search matches their words too. */
  examples?: readonly unknown[];
  /**
   * A JSON Schema, as a value or as text. A request that does not fit fails with `invalid_request` before the handler runs. The
   * check runs on the event loop, so set `maxInput` if you do not trust your callers. A schema that cannot be enforced is a
   * `TypeError`.
   */
  inputSchema?: object | boolean | string;
  /** The JSON Schema of results. It is published, and results are not checked against it. */
  outputSchema?: object | boolean | string;
  /** false: the skill can be called by its name but not found, and the relay gets no record of it. */
  listed?: boolean;
  /** Other tenants that may call, or `["*"]` for all. */
  callers?: readonly string[];
  /** Only callers that a trusted root or `Agent.trust` verifies. That is the default with a credential. */
  requiresVerified?: boolean;
  /** Handlers at a time, with those that have lost their calls and still run. Default: 16. */
  concurrency?: number;
  /** Calls with the option `control` that run at a time, beside `concurrency`. Default: 0. */
  controlSlots?: number;
  /** Attempts that start per second, over all workers and regions. Default: no limit. */
  rate?: number;
  /** Calls that run at a time, over all workers and regions. Default: no limit. */
  maxRunning?: number;
  /** Calls that may wait before further ones fail with `overloaded`. Default: no limit. */
  maxWaiting?: number;
  /** Attempts before a call is a dead letter. Default: 5. */
  attempts?: number;
  /** Time until a silent worker loses its calls. Default: 10 s, or longer in a cluster of several regions. */
  leaseMs?: number;
  /** Time for which the result of a call with a key is stored. Default: a day. */
  keepMs?: number;
  /** Time without workers, callers and stored calls after which the relay deletes the skill. Default: never. */
  idleLifeMs?: number;
  /** The handler reads `Call.parts`. `inputSchema` then applies to each part. */
  streamInput?: boolean;
  /** Bytes of a request in memory. Default: 64 MiB. */
  maxInput?: number;
  /** Without a policy, only `Retry` leads to another attempt. */
  retry?: RetryPolicy;
  /** Time after which `Call.signal` aborts and the call is attempted again. Default: no limit. */
  attemptTimeoutMs?: number;
  /** Awaited before the skill takes calls; its error fails the start. The signal aborts if the worker is stopped meanwhile. */
  onStart?: (signal: AbortSignal) => unknown;
  /** Awaited after the last handler for at most 10 s, unless `onStart` has failed. Its error is logged. */
  onStop?: () => unknown;
  /**
   * Undoes the saved state of a call that has not succeeded. It is awaited after the call's children are cancelled, is retried
   * after any error, and may run more than once.
   */
  onAbort?: (call: Call<undefined, State>) => unknown;
}
