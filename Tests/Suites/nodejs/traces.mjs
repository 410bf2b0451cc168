// Spans, with a stand-in for what OpenTelemetry's SDK registers.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { Ask } from "posthouse";
import { served, test } from "./kit.mjs";

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const BAGGAGE = Symbol.for("OpenTelemetry Baggage Key");

/** @typedef {Record<string, (...args: any[]) => any>} Methods */
/** @type {(values: object) => Methods} */
const contextOf = (values) => ({
  getValue: (key) => Reflect.get(values, key),
  setValue: (key, value) => contextOf({ ...values, [key]: value }),
  deleteValue: (key) => contextOf({ ...values, [key]: undefined }),
});

/** @param {any[]} spans @returns {Record<string, Methods>} */
function registration(spans) {
  const storage = new AsyncLocalStorage();
  /** @type {Methods} */
  const tracer = {
    startSpan(_, { kind }, context) {
      const span = { kind, parent: context.getValue(SPAN)?.number(), ends: 0 };
      const number = spans.push(span);
      return /** @type {Methods} */ ({
        number: () => number,
        setAttribute: (name, value) => Reflect.set(span, name, value),
        setStatus: ({ message }) => Reflect.set(span, "error", message),
        recordException() {},
        end: () => (span.ends += 1),
      });
    },
  };
  return {
    trace: { getTracer: () => tracer },
    context: { active: () => storage.getStore() ?? contextOf({}), with: (context, work) => storage.run(context, work) },
    propagation: {
      inject(context, headers, { set }) {
        set(headers, "traceparent", `00-${"a".repeat(32)}-${"0".repeat(15)}${context.getValue(SPAN).number()}-01`);
        set(headers, "baggage", context.getValue(BAGGAGE));
      },
      extract(context, headers, { get }) {
        const number = () => Number(get(headers, "traceparent").split("-")[2]);
        return context.setValue(SPAN, { number }).setValue(BAGGAGE, get(headers, "baggage"));
      },
    },
  };
}

test("spans have their parents, the call's id and the baggage, and a question is no error", async () => {
  /** @type {any[]} */
  const spans = [];
  const api = registration(spans);
  const { caller, skill } = await served(({ input, answer, baggage }) => {
    if (input) return baggage;
    throw answer ? new Error(api.context.active().getValue(BAGGAGE)) : new Ask("Go on?");
  });
  assert.equal(await caller.call(skill, true, { baggage: "a=1" }), "a=1");
  Reflect.set(globalThis, API, api);
  const call = () => caller.call(skill, false, { onQuestion: () => true }).catch((error) => error.callId);
  const common = { "posthouse.call_id": await api.context.with(contextOf({ [BAGGAGE]: "user=ann" }), call), ends: 1 };
  Reflect.deleteProperty(globalThis, API);
  assert.deepEqual(spans, [
    { ...common, kind: 2, parent: undefined, error: "call_failed" },
    { ...common, kind: 1, parent: 1 },
    { ...common, kind: 1, parent: 1, error: "Error: user=ann" },
  ]);
});

test("an empty baggage keeps the active one from the worker", async () => {
  const api = registration([]);
  const { caller, skill } = await served(({ baggage }) => baggage || "none");
  Reflect.set(globalThis, API, api);
  const found = [];
  for (const baggage of [undefined, ""]) {
    const call = () => caller.call(skill, true, { baggage });
    found.push(await api.context.with(contextOf({ [BAGGAGE]: "user=ann" }), call));
  }
  Reflect.deleteProperty(globalThis, API);
  assert.deepEqual(found, ["user=ann", "none"]);
});
