// What the caller and the log get when a handler fails.

import assert from "node:assert/strict";
import { once } from "node:events";
import { HandlerError, Retry } from "posthouse";
import { gate, internal, logged, served, test, until } from "./kit.mjs";

const { judge } = internal("failure");

/** @param {string} skill */
const failuresOf = (skill) => logged.filter(({ text }) => text.startsWith(`a call of acme/${skill} has failed`));

test("the default policy knows each error of a connection, also as a cause, and `on` replaces it", async () => {
  for (const code of ["ECONNABORTED", "ECONNREFUSED", "ECONNRESET", "EPIPE", "UND_ERR_SOCKET", "ENOENT"]) {
    const cause = Object.assign(new Error(), { code });
    for (const error of [cause, new TypeError("fetch failed", { cause })]) {
      assert.equal(judge(error, {}).isRetryable, code !== "ENOENT", code);
      for (const on of [[], [RangeError], () => false]) assert.equal(judge(error, { on }).isRetryable, false);
    }
  }
});

test("a policy matches any of its classes, their subclasses, and a predicate's truthy answer", async () => {
  class Narrow extends RangeError {}
  const errors = [new TypeError(), new Narrow(), new Error()];
  assert.deepEqual(errors.map((error) => judge(error, { on: [TypeError, RangeError] }).isRetryable), [true, true, false]);
  assert.equal(judge("busy", { on: (/** @type {string} */ error) => error.match(/busy/) }).isRetryable, true);
  assert.equal(judge(new Retry(7), { on: () => assert.fail("a Retry requires no policy") }).afterMs, 7);
});

test("any thrown value has a type that can be sent, and only a HandlerError has data", async () => {
  const named = (/** @type {string} */ name) => Object.assign(new Error(), { name, data: "private" });
  const thrown = ["text", null, Object.create(null), named("Own"), named(""), named("a\0b"), named("x".repeat(200))];
  const failures = thrown.map((error) => judge(error, {}));
  const types = failures.map(({ errorType }) => errorType);
  assert.deepEqual(types, ["string", "object", "Error", "Own", "Error", "ab", "x".repeat(128)]);
  assert.ok(failures.every(({ errorData }) => !errorData));
});

test("an AggregateError names all errors that are not retried, and may be empty or contain itself", async () => {
  const policy = { on: [RangeError] };
  const mixed = judge(new AggregateError([new Error("a"), new RangeError("b"), new TypeError("c")]), policy);
  assert.deepEqual([mixed.text, mixed.isRetryable], ["Error: a; TypeError: c", false]);
  const loop = new AggregateError([], "odd");
  loop.errors.push(loop);
  for (const group of [new AggregateError([], "odd"), loop]) {
    const { text, isRetryable } = judge(group, policy);
    assert.deepEqual([text, isRetryable], ["AggregateError: odd", false]);
  }
  assert.equal(judge(Object.assign(new Error("form"), { errors: ["field"] })).text, "Error: form");
});

test("an error's data may be falsy or fill 64 KiB, also after retries, and its text is cut at 8 KiB", async () => {
  const { caller, skill } = await served(({ input }) => {
    throw new HandlerError("x".repeat(input.length ?? 1), { data: input.data });
  }, { attempts: 2, retry: { on: [HandlerError], initialMs: 1 } });
  const full = "é".repeat(32_767);
  await Promise.all([
    ...[0, false, "", null, full, undefined].map(async (data) => {
      assert.deepEqual(await caller.call(skill, { data }).catch((error) => [error.type, error.data]), ["HandlerError", data]);
    }),
    assert.rejects(caller.call(skill, { data: `${full}x` }), /data cannot be sent/),
    assert.rejects(caller.call(skill, { length: 2 << 20 }), { code: "call_failed", message: /HandlerError: x{8178}(?!x)/ }),
  ]);
});

test("the log says which failures are retried, and warns of no Retry and no invalid request", async () => {
  const { caller, skill } = await served((call) => {
    if (call.input === "final") throw new Error();
    throw call.attempt === 1 ? new Retry(1) : new RangeError();
  }, { attempts: 3, retry: { on: [RangeError], initialMs: 1 }, inputSchema: { type: "string" } });
  for (const input of ["retried", "final", 5]) await assert.rejects(caller.call(skill, input));
  const lines = failuresOf(skill).map(({ level, text }) => [level, text.includes("attempted again")]);
  assert.deepEqual(lines, [["warning", true], ["warning", false], ["warning", false], ["info", false]]);
});

test("a cancelled handler learns why, and its error frees the slot without a warning", async () => {
  /** @type {AbortSignal | undefined} */
  let signal;
  const { caller, skill } = await served(async (call) => {
    if (call.input) return call.input;
    await once((signal = call.signal), "abort");
    call.reportProgress("too late");
    throw call.signal.reason;
  }, { concurrency: 1 });
  const handle = await caller.submit(skill);
  await until(() => signal);
  await handle.cancel();
  assert.equal(await caller.call(skill, "next"), "next");
  assert.equal(signal?.reason.code, "cancelled");
  assert.deepEqual(failuresOf(skill), []);
  assert.deepEqual([await handle.erase(), await handle.erase(), (await handle.status()).state], [true, false, "unknown"]);
});

test("a slow reader gets all parts before the handler's error", async () => {
  const { caller, skill } = await served(function* () {
    yield* [1, 2, 3];
    throw new RangeError();
  });
  const parts = caller.stream(skill, null, { key: "a" });
  assert.equal((await parts.next()).value, 1);
  await assert.rejects(caller.handle(skill, "a").result(), { type: "RangeError" });
  for (const part of [2, 3]) assert.equal((await parts.next()).value, part);
  await assert.rejects(parts.next(), { type: "RangeError" });
});

test("a handle's result has only the parts of the last attempt", async () => {
  const read = gate();
  const { caller, skill } = await served(async function* (call) {
    yield call.attempt;
    await read.opened;
    if (call.attempt === 1) throw new Retry(1);
  });
  const handle = await caller.submit(skill);
  const result = handle.result();
  for await (const _ of handle.stream()) break;
  read.open();
  assert.deepEqual(await result, [2]);
});

test("a status has the failure's code, and a report of any kind up to 4 KiB", async () => {
  const reports = [undefined, "", 0, null, Buffer.alloc(0), Buffer.alloc(4096), "é".repeat(2048)];
  const { caller, skill } = await served((call) => {
    if (call.input > 0) call.reportProgress(reports[call.input]);
    call.reportProgress("é".repeat(2049));
  });
  await Promise.all(reports.map(async (report, number) => {
    const handle = await caller.submit(skill, number);
    await assert.rejects(handle.result(), { type: "RangeError" });
    const { code, progress } = await handle.status();
    assert.deepEqual([code, progress], ["call_failed", report]);
  }));
});
