// The types of a skill's handler.

/** Who has made a call. It has signed `name` with the key of this `fingerprint`; `tenant` is the relay's word. */
export interface Caller {
  name: string;
  tenant: string;
  fingerprint: string;
  /** `Agent.trust` was given all three. */
  isVerified: boolean;
}

/** A call at its handler. Nothing checks that the request is an `Input`. */
export interface Call<Input = unknown> {
  /** The request; undefined with `streamInput`. */
  input: Input;
  /** With `streamInput`: the request, part by part. */
  parts(): AsyncIterable<Input>;
  skill: string;
  /** The same in every attempt. */
  id: string;
  /** Counts from 1. An earlier attempt may have had effects. */
  attempt: number;
  caller: Caller;
  /** By `Date.now()`. */
  deadline: number;
  /** Aborted when nobody waits for this attempt any more. Nothing else stops a handler. */
  signal: AbortSignal;
  /** The caller's W3C trace context; empty without one. */
  traceparent: string;
  tracestate: string;
}

/** Returns the result or its promise, or yields its parts. An exception fails the call; `Retry` has it attempted again. */
export type Handler<Input = unknown> = (call: Call<Input>) => unknown;

export interface SkillOptions {
  /** For the registry. */
  description?: string;
  tags?: Readonly<Record<string, string>>;
  /** Other tenants that may call, or `["*"]` for all. */
  callers?: readonly string[];
  /** Only callers that `Agent.trust` names. */
  requiresVerified?: boolean;
  /** Calls at a time; 16. */
  concurrency?: number;
  /** Attempts before a call is a dead letter; 5. */
  attempts?: number;
  /** Time until a silent worker loses its calls; 10 s. */
  leaseMs?: number;
  /** Time for which the result of a call with a key is stored; a day. */
  keepMs?: number;
  /** The handler reads `Call.parts`. */
  streamInput?: boolean;
  /** Bytes of a request in memory; 64 MiB. */
  maxInput?: number;
}
