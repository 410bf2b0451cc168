// A call is retried by its policy, and becomes a dead letter when its attempts are used up.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { Readable } from "node:stream";
import { HandlerError, Retry } from "posthouse";
import { commandsOf, logged, open, own, served, test, until } from "./kit.mjs";

class Flaky extends Error {}
class OutOfStock extends HandlerError {}

test("a policy retries its errors only, and the last one reaches the caller", async () => {
  const { caller, skill } = await served((call) => {
    if (call.input === "other") throw new RangeError(`attempt ${call.attempt}`);
    if (call.attempt < call.input) throw new Flaky(`attempt ${call.attempt}`);
    return call.attempt;
  }, { attempts: 3, retry: { on: [Flaky], initialMs: 1 } });
  assert.equal(await caller.call(skill, 3), 3);
  await assert.rejects(caller.call(skill, 4), { code: "call_failed", type: "Flaky", message: /attempt 3/ });
  await assert.rejects(caller.call(skill, "other"), { type: "RangeError", message: /attempt 1/ });
});

test("a policy has its own backoff, and a predicate that throws fails that call alone", async () => {
  const { caller, skill } = await served((call) => {
    throw Object.assign(new Error("no answer"), call.input);
  }, { retry: { on: (error) => error.response.status === 503, initialMs: 600_000 } });
  await assert.rejects(caller.call(skill, {}), { code: "call_failed", message: /no answer.*retry policy.*TypeError/ });
  const handle = await caller.submit(skill, { response: { status: 503 } });
  await until(async () => (await handle.status()).state === "delayed");
  await assert.rejects(handle.result({ waitMs: 1000 }), { code: "timeout" });
  assert.equal((await handle.status()).attempt, 1);
});

test("the library gets a policy's backoff, also with a factor that is not a whole number", async () => {
  const policies = [
    { retry: {}, backoff: [250, 200, 30_000] },
    { retry: { factor: 1.4, initialMs: 10, maximumMs: 70 }, backoff: [10, 140, 70] },
    { retry: { factor: 1.5, initialMs: 60_000 }, backoff: [60_000, 150, 60_000] },
    { retry: { factor: 1, maximumMs: 100 }, backoff: [100, 100, 100] },
  ];
  // Jitter and load blur the pauses too much to measure a factor.
  const commands = await commandsOf("encodeSupervise", async () => {
    const worker = await open("worker");
    for (const [number, { retry }] of policies.entries()) await worker.skill(own(`policy${number}-`), () => 1, { retry }).start();
  });
  const sent = commands.map((command) => [command.backoffInitialMs, command.backoffPercent, command.backoffMaximumMs]);
  assert.deepEqual(sent, policies.map(({ backoff }) => backoff));
});

test("the default policy retries a fetch whose connection breaks, and no other error", async () => {
  const server = createServer((/** @type {any} */ request) => request.socket.destroy()).listen(0, "127.0.0.1");
  await once(server.unref(), "listening");
  const { caller, skill } = await served(async (call) => {
    if (call.attempt === 1) await fetch(`http://127.0.0.1:${server.address().port}`);
    throw new Error(`attempt ${call.attempt}`);
  }, { retry: {} });
  await assert.rejects(caller.call(skill), /attempt 2/);
  server.close();
});

test("a pause uses up no attempt, and still raises the number", async () => {
  const { caller, skill } = await served((call) => {
    if (call.attempt < 4) throw new Retry(1, { counts: false });
    return call.attempt;
  }, { attempts: 1 });
  assert.equal(await caller.call(skill), 4);
});

test("an attempt that runs too long is aborted and repeated", async () => {
  let code;
  const { caller, skill } = await served(async (call) => {
    if (call.attempt === call.input) return call.attempt;
    await once(call.signal, "abort");
    code = call.signal.reason.code;
    return "too late";
  }, { attempts: 2, attemptTimeoutMs: 500, concurrency: 1 });
  assert.equal(await caller.call(skill, 2), 2);
  assert.equal(code, "attempt_timeout");
  await assert.rejects(caller.call(skill, 3), { code: "dead_letter" });
});

test("a stalled stream that a handler has returned gives its slot back", async () => {
  const results = [new Readable({ read() {} }), new ReadableStream(), new Blob(["done"]).stream()];
  const { caller, skill } = await served((call) => results[call.attempt - 1], { attemptTimeoutMs: 500, concurrency: 1 });
  assert.deepEqual(await caller.call(skill), [Buffer.from("done")]);
});

test("a stream that a handler returns after its attempt has ended is closed", async () => {
  let isCancelled = false;
  const readable = new Readable({ read() {} });
  const results = [readable, new ReadableStream({ cancel: () => void (isCancelled = true) })];
  let runs = 0;
  const { caller, skill } = await served(async (call) => {
    runs += 1;
    await once(call.signal, "abort");
    return results[call.input];
  });
  const handles = [await caller.submit(skill, 0), await caller.submit(skill, 1)];
  await until(() => runs === 2);
  for (const handle of handles) await handle.cancel();
  await until(() => readable.destroyed);
  await until(() => isCancelled);
});

test("an error carries its data, and keeps its text if the data cannot be sent", async () => {
  const data = [{ left: 0, text: "a\0b" }, 1n, "x".repeat(70_000)];
  const { caller, skill } = await served((call) => {
    throw new OutOfStock("no tea", { data: data[call.input] });
  });
  await assert.rejects(caller.call(skill, 0), { type: "OutOfStock", data: data[0], message: /OutOfStock: no tea/ });
  await assert.rejects(caller.call(skill, 1), { type: "OutOfStock", message: /no tea.*BigInt/ });
  await assert.rejects(caller.call(skill, 2), { type: "OutOfStock", message: /no tea.*65536 bytes/ });
});

test("an AggregateError is unwrapped, and the abort of a side task is an error like any other", async () => {
  const causes = [
    [new Retry(1), new Flaky()],
    [new Retry(1), new AggregateError([new RangeError("inner")])],
    [new DOMException("side task", "AbortError")],
    [undefined],
  ];
  const { caller, skill } = await served((call) => {
    return call.attempt > 1 ? call.attempt : Promise.any(causes[call.input].map((cause) => Promise.reject(cause)));
  }, { retry: { on: [Flaky] } });
  assert.equal(await caller.call(skill, 0), 2);
  await assert.rejects(caller.call(skill, 1), { type: "RangeError", message: /inner/ });
  await assert.rejects(caller.call(skill, 2), { code: "call_failed", type: "AbortError" });
  await assert.rejects(caller.call(skill, 3), { code: "call_failed" });
});

test("an AggregateError has the type and the data of its first error that is not retried", async () => {
  const tea = new OutOfStock("no tea", { data: "tea" });
  const groups = [[tea], [new Retry(1), new Flaky(), tea], [new AggregateError([tea]), new HandlerError("no", { data: 2 })]];
  const { caller, skill } = await served((call) => {
    throw new AggregateError(groups[call.input]);
  }, { retry: { on: [Flaky] } });
  for (const number of groups.keys()) await assert.rejects(caller.call(skill, number), { type: "OutOfStock", data: "tea" });
});

test("an AggregateError uses up an attempt if any of its errors does, and pauses for its longest Retry", async () => {
  const pause = new Retry(1, { counts: false });
  const groups = [[pause, new Flaky()], [pause, new Retry(1)], [pause, new Retry(500, { counts: false })]];
  const { caller, skill } = await served((call) => {
    if (call.attempt === 1) throw new AggregateError(groups[call.input]);
    return call.attempt;
  }, { attempts: 1, retry: { on: [Flaky] } });
  await assert.rejects(caller.call(skill, 0), { code: "dead_letter" });
  await assert.rejects(caller.call(skill, 1), { code: "dead_letter" });
  const began = performance.now();
  assert.equal(await caller.call(skill, 2), 2);
  assert.ok(performance.now() - began > 450);
});

test("an error and the worker's log line have the call's id, and the message has not", async () => {
  let id = "none";
  const { caller, skill } = await served((call) => {
    id = call.id;
    throw new Error("broken");
  });
  /** @type {any} */
  const error = await caller.call(skill).catch((thrown) => thrown);
  assert.deepEqual([error.callId, error.stack.includes(id), error.message.includes(id)], [id, true, false]);
  assert.ok(logged.some((event) => event.text.includes(id)));
});
