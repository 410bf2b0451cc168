// One run of a skill's handler, for a call that the relay has leased to this agent.

import { AsyncLocalStorage } from "node:async_hooks";
import { isRetry } from "./errors";
import { judge } from "./failure";
import { Command, encodeFail, encodeRetry, LeaseEvent } from "./frames";
import { classOf, milliseconds } from "./input";
import { log } from "./log";
import { encode, isStream, PayloadReader, sendPayload } from "./payload";
import { Line } from "./port";
import { CheckedReader, InputSchema } from "./schema";
import { Call, Handler, SkillOptions } from "./skill";
import { nextTurn } from "./waiting";

/** Bytes of a handler's error that its caller gets. */
const FAILURE_BYTES = 8 << 10;
const PROGRESS_BYTES = 4 << 10;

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

function makeCall(skill: Skill, lease: Line, event: LeaseEvent, reader: PayloadReader): Call {
  const lost = new AbortController();
  lease.onFailure = (error) => lost.abort(error);
  return {
    input: undefined,
    parts: () => reader.parts(),
    skill: skill.name,
    id: event.id,
    attempt: event.attempt,
    caller: {
      name: event.callerName,
      tenant: event.callerTenant,
      fingerprint: event.callerFingerprint,
      isVerified: event.isVerified,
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
    reportProgress(value) {
      const [form, data] = encode(value);
      if (data.length > PROGRESS_BYTES) throw new RangeError(`a progress report has more than ${PROGRESS_BYTES} bytes`);
      lease.command(Command.Progress, "", form, data);
      // The handler may go on computing without a return to the event loop.
      lease.port.flush();
    },
  };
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

function fail(skill: Skill, lease: Line, event: LeaseEvent, error: unknown): void {
  const verdict = judge(error, skill.options.retry);
  if (isRetry(verdict)) {
    return lease.end(Command.Retry, encodeRetry({ afterMs: milliseconds(verdict.afterMs), isUncounted: !verdict.counts }));
  }
  const sequel = verdict.isRetryable && !event.isLastAttempt ? ", and will be attempted again" : "";
  // An invalid request is the caller's mistake, and must not fill the worker's log.
  const isInvalid = verdict.code === "invalid_request";
  const level = isInvalid ? "info" : "warning";
  log({ level, agent: skill.agentName, text: `a call of ${skill.name} has failed${sequel} (call id: ${event.id})`, error });
  lease.end(Command.Fail, encodeFail(verdict), Buffer.from(verdict.text).subarray(0, FAILURE_BYTES));
}

/** Resolves when the handler has really ended, which frees its slot. It does not reject. */
export async function runAttempt(skill: Skill, lease: Line, event: LeaseEvent): Promise<void> {
  const { handler, options, schema } = skill;
  const { maxInput = 64 << 20 } = options;
  const reader = schema ? new CheckedReader(lease, maxInput, schema) : new PayloadReader(lease, maxInput);
  const call = makeCall(skill, lease, event, reader);
  try {
    if (!options.streamInput) call.input = await reader.whole(true);
    // In a turn of its own, a handler that blocks or crashes does not hold back the results of those before it.
    await nextTurn();
    if (!lease.claim()) return;
    await currentLease.run(event.handle, async () => sendPayload(lease, bindToCall(await handler(call), call)));
  } catch (error) {
    if (!lease.isOver) fail(skill, lease, event, error);
  } finally {
    lease.freeSlot();
  }
}
