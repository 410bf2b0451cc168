// OpenTelemetry spans of calls, in programs that have registered that library's SDK. Every copy of @opentelemetry/api 1.x
// keeps the registration under one global symbol, so this package needs no copy of its own.

import { codeOf, describe, isAsk } from "./errors";

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const BAGGAGE = Symbol.for("OpenTelemetry Baggage Key");
const KIND_SERVER = 1;
const KIND_CLIENT = 2;
const STATUS_ERROR = 2;
const CALL_ID = "posthouse.call_id";

export interface TraceHeaders {
  traceparent?: string;
  tracestate?: string;
  baggage?: string;
}

interface Context {
  setValue(key: symbol, value: unknown): Context;
  deleteValue(key: symbol): Context;
}

interface Span {
  setAttribute(name: string, value: string): void;
  setStatus(status: { code: number; message: string }): void;
  recordException(error: unknown): void;
  end(): void;
}

interface Api {
  trace: { getTracer(name: string): { startSpan(name: string, options: object, parent: Context): Span } };
  context: { active(): Context; with<Result>(context: Context, work: () => Result): Result };
  propagation: {
    inject(context: Context, headers: TraceHeaders, setter: object): void;
    extract(context: Context, headers: TraceHeaders, getter: object): Context;
  };
}

const ACCESS = {
  keys: Object.keys,
  get: (headers: Record<string, string>, name: string): string | undefined => headers[name] || undefined,
  set: (headers: Record<string, string>, name: string, value: string): string => (headers[name] = value),
};

function registered(): Api | undefined {
  const api = (globalThis as { [API]?: Partial<Api> })[API];
  return api?.trace && api.context && api.propagation ? (api as Api) : undefined;
}

/** Returns the new span, and the context in which it is the current one. */
function start(api: Api, skill: string, kind: number, outer: Context, headers: TraceHeaders): [Span, Context] {
  const { traceparent, tracestate, baggage } = headers;
  const parent = traceparent || baggage ? api.propagation.extract(outer, { traceparent, tracestate, baggage }, ACCESS) : outer;
  const attributes = { "rpc.system": "posthouse", "rpc.method": skill };
  const span = api.trace.getTracer("posthouse").startSpan(skill, { kind, attributes }, parent);
  return [span, parent.setValue(SPAN, span)];
}

export interface ClientSpan {
  headers: TraceHeaders;
  end(callId: string | undefined, error: unknown): void;
}

/** Starts a caller's span. The headers that the program has given are sent unchanged. */
export function startClientSpan(skill: string, given: TraceHeaders): ClientSpan | undefined {
  const api = registered();
  if (!api) return undefined;
  const [span, context] = start(api, skill, KIND_CLIENT, api.context.active(), given);
  const own: TraceHeaders = {};
  api.propagation.inject(context, own, ACCESS);
  const { traceparent, tracestate } = given.traceparent === undefined ? own : given;
  return {
    headers: { traceparent, tracestate: given.tracestate ?? tracestate, baggage: given.baggage ?? own.baggage },
    end(callId, error) {
      if (callId) span.setAttribute(CALL_ID, callId);
      const message = typeof codeOf(error) === "string" ? codeOf(error) : (error as Error | undefined)?.name;
      if (error !== undefined && !isAsk(error)) span.setStatus({ code: STATUS_ERROR, message: describe(message) });
      span.end();
    },
  };
}

/** Runs a handler with its span and its caller's baggage as the current ones. */
export function inServerSpan(call: TraceHeaders & { skill: string; id: string }, work: () => Promise<void>): Promise<void> {
  const api = registered();
  if (!api) return work();
  // The active context is that of the code which has opened an agent.
  const outer = api.context.active().deleteValue(SPAN).deleteValue(BAGGAGE);
  const [span, context] = start(api, call.skill, KIND_SERVER, outer, call);
  span.setAttribute(CALL_ID, call.id);
  const record = (error: unknown): never => {
    if (!isAsk(error)) {
      span.recordException(error);
      span.setStatus({ code: STATUS_ERROR, message: describe(error) });
    }
    throw error;
  };
  return api.context.with(context, work).catch(record).finally(() => span.end());
}
