// One run of a skill's handler, for a call that the relay has leased to this agent.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Calls } from "./calls";
import { Children } from "./children";
import { isAsk, isRetry, PosthouseError } from "./errors";
import { judge } from "./failure";
import { fromJsonWithFiles } from "./file";
import { Command, encodeFail, encodeRetry, LeaseEvent } from "./frames";
import { classOf, milliseconds } from "./input";
import { log } from "./log";
import { decode, encode, isStream, PayloadReader, sendPayload } from "./payload";
import { Frame, Line } from "./port";
import { checkAnswer, encodeState } from "./question";
import { CheckedReader, InputSchema } from "./schema";
import { Call, Handler, SkillOptions } from "./skill";
import { inServerSpan } from "./trace";
import { nextTurn } from "./waiting";

/** Bytes of a handler's error that its caller gets. */
const FAILURE_BYTES = 8 << 10;
const PROGRESS_BYTES = 4 << 10;
export const MAX_INPUT = 64 << 20;
/** After a request has taken so long to load, its handler starts only if the lease still holds. */
const SLOW_LOAD_MS = 50;

/** The handle of the lease whose handler is running. It is the parent of the calls that the handler makes. */
export const currentLease = new AsyncLocalStorage<number>();

export interface Skill {
  agentName: string;
  /** With the tenant. */
  name: string;
  handler: Handler;
  options: SkillOptions;
  schema?: InputSchema;
  /** The fields of the command LIST. */
  record: string;
}

function makeCall(skill: Skill, calls: Calls, lease: Line, event: LeaseEvent, reader: PayloadReader): Call {
  const lost = new AbortController();
  lease.onFailure = (error) => lost.abort(error);
  const save = async (state: unknown): Promise<void> => {
    const remedy = "upgrade all nodes to 0.4.0, or check call.canSave";
    if (!event.canSave) throw new PosthouseError(`runtime error: this call cannot save (${remedy})`, "unimplemented", remedy);
    const saving = lease.save(...encodeState(state));
    call.state = state ?? undefined;
    await saving;
  };
  const children = new Children(calls, lease.handle, event.canAsk);
  const call: Call = {
    input: undefined,
    state: undefined,
    stateVersion: event.stateVersion,
    answer: undefined,
    answeredBy: event.answeredBy || undefined,
    abortCode: event.abortCode || undefined,
    canAsk: event.canAsk,
    canSave: event.canSave,
    save,
    call: (target, input, options) => children.call(target, input, options),
    submit: (target, input, options) => children.submit(target, input, options),
    worker: event.worker,
    isControl: event.isControl,
    parts: () => reader.parts(),
    skill: skill.name,
    id: event.id,
    attempt: event.attempt,
    caller: {
      id: callerId(event),
      name: event.callerName,
      tenant: event.callerTenant,
      fingerprint: event.callerFingerprint,
      isVerified: event.isVerified,
      ...(event.user ? { user: event.user } : undefined),
    },
    affinity: event.affinity || undefined,
    group: event.group || undefined,
    deadline: Date.now() + event.timeoutMs,
    // Node.js makes the signal at its first use, which is costly.
    get signal() {
      return lost.signal;
    },
    traceparent: event.traceparent,
    tracestate: event.tracestate,
    baggage: event.baggage,
    reportProgress(value) {
      const [form, data] = encode(value);
      if (data.length > PROGRESS_BYTES) throw new RangeError(`a progress report has more than ${PROGRESS_BYTES} bytes`);
      lease.command(Command.Progress, "", form, data);
      // The handler may go on computing without a return to the event loop.
      lease.port.flush();
    },
  };
  return call;
}

/** All SDKs make the same id, so the user's name keeps only the unreserved characters of RFC 3986. */
function callerId(event: LeaseEvent): string {
  const escaped = (mark: string): string => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`;
  const user = event.user ? `:${encodeURIComponent(event.user).replace(/[!'()*]/g, escaped)}` : "";
  return event.callerTenant + user + (event.isVerified ? `/${event.callerName}` : `#${event.callerFingerprint}`);
}

/** Gives the call what its earlier starts have left. A caller can send any answer, so the worker checks it too. */
function resume(call: Call, event: LeaseEvent, state?: Frame): void {
  if (state) call.state = decode(state.form, state.data);
  if (!event.answer) return;
  checkAnswer(event.answer, event.answerSchema);
  call.answer = fromJsonWithFiles(event.answer);
}

/** Ends a readable stream when its call is lost: a stalled one would hold the slot. A generator is the handler's own code. */
function bindToCall(result: unknown, call: Call): unknown {
  if (!isStream(result)) return result;
  if (classOf(result) === "ReadableStream") {
    return (result as unknown as ReadableStream).pipeThrough(new TransformStream(), { signal: call.signal });
  }
  const { destroy } = result as { destroy?: unknown };
  if (typeof destroy !== "function") return result;
  if (call.signal.aborted) destroy.call(result);
  else call.signal.addEventListener("abort", () => destroy.call(result));
  return result;
}

/** `isRefusal`: the request could not be loaded, so no handler has seen it. */
function fail(skill: Skill, lease: Line, event: LeaseEvent, call: Call, error: unknown, isRefusal: boolean): void {
  const verdict = judge(error, isRefusal ? undefined : skill.options.retry);
  if (isAsk(verdict)) {
    try {
      const { fields, state = call.state } = verdict.command;
      const [form, data] = encodeState(state);
      return lease.end(Command.Ask, fields, data, form);
    } catch (cause) {
      return fail(skill, lease, event, call, cause, false);
    }
  }
  if (isRetry(verdict)) {
    const fields = { afterMs: milliseconds(verdict.afterMs), isUncounted: !verdict.counts, pausesSkill: verdict.pauseSkill };
    return lease.end(Command.Retry, encodeRetry(fields));
  }
  const subject = event.abortCode ? "the abort hook" : "a call";
  const sequel = (verdict.isRetryable || event.abortCode) && !event.isLastAttempt ? ", and will be attempted again" : "";
  // An invalid request is the caller's mistake, and must not fill the worker's log.
  const isInvalid = verdict.code === "invalid_request";
  const level = isInvalid ? "info" : "warning";
  log({ level, agent: skill.agentName, text: `${subject} of ${skill.name} has failed${sequel} (call id: ${event.id})`, error });
  lease.end(Command.Fail, encodeFail({ ...verdict, isRefusal }), Buffer.from(verdict.text).subarray(0, FAILURE_BYTES));
}

/** The relay requires a result of a last turn, and nobody reads it. */
async function runAbortHook({ options }: Skill, call: Call): Promise<null> {
  await options.onAbort?.(call as Call<undefined>);
  return null;
}

/** Resolves when the handler has really ended, which frees its slot. It does not reject. */
export async function runAttempt(skill: Skill, calls: Calls, lease: Line, event: LeaseEvent, state?: Frame): Promise<void> {
  const { handler, options, schema } = skill;
  const { maxInput = MAX_INPUT } = options;
  const reader = schema ? new CheckedReader(lease, maxInput, schema) : new PayloadReader(lease, maxInput);
  const call = makeCall(skill, calls, lease, event, reader);
  let isLoaded = false;
  try {
    // A call whose download is cut short uses up no attempt. Decoding and checking it belong to the attempt.
    if (!options.streamInput) await reader.gather();
    // In a turn of its own, a handler that blocks or crashes does not hold back the results of those before it.
    await nextTurn();
    if (!lease.claim()) return;
    const claimedAt = performance.now();
    if (!options.streamInput && !event.abortCode) call.input = reader.value(true);
    isLoaded = true;
    resume(call, event, state);
    if (performance.now() - claimedAt > SLOW_LOAD_MS) await nextTurn();
    if (lease.isOver) return;
    const run = async (): Promise<void> => {
      const result = await (event.abortCode ? runAbortHook(skill, call) : handler(call));
      return sendPayload(lease, bindToCall(result, call));
    };
    await currentLease.run(event.handle, () => inServerSpan(call, run));
  } catch (error) {
    if (!lease.isOver) fail(skill, lease, event, call, error, !isLoaded);
  } finally {
    lease.freeSlot();
  }
}
