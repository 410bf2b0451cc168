// Calls with one idempotency key are one call, and a job goes on without its caller.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Retry } from "posthouse";
import { abortAfter, gate, logged, open, own, served, stalled, test, until } from "./kit.mjs";

test("a stored handle shows progress, parts and the result, and a wait that ends leaves the call alone", async () => {
  const finish = gate();
  const { caller, skill } = await served(async function* (call) {
    assert.throws(() => call.reportProgress("x".repeat(4097)), RangeError);
    call.reportProgress({ done: 1 });
    yield "first";
    await finish.opened;
    yield call.attempt;
  });
  const stored = JSON.parse(JSON.stringify(await caller.submit(skill)));
  await caller.close();
  const handle = (await open("caller")).handle(stored.skill, stored.key);
  await until(async () => (await handle.status()).progress);
  const { state, attempt, progress } = await handle.status();
  assert.deepEqual({ state, attempt, progress }, { state: "running", attempt: 1, progress: { done: 1 } });
  await assert.rejects(handle.result({ waitMs: 0 }), { code: "timeout" });
  await assert.rejects(handle.result({ signal: abortAfter(20) }), { name: "TimeoutError" });
  const parts = handle.stream();
  assert.equal((await parts.next()).value, "first");
  await parts.return?.();
  finish.open();
  assert.deepEqual(await handle.result(), ["first", 1]);
  assert.equal((await handle.status()).state, "succeeded");
});

test("a handle starts no call: neither an unknown, a cancelled or a failed one, nor a dead letter", async () => {
  let runs = 0;
  const { caller, skill } = await served((call) => {
    runs += 1;
    if (call.input === "wait") return once(call.signal, "abort");
    throw call.input === "retry" ? new Retry() : new Error("broken");
  }, { attempts: 1 });
  const unknown = caller.handle(skill, "unknown");
  const cancelled = await caller.submit(skill, "wait");
  await until(() => runs === 1);
  assert.equal(await cancelled.cancel(), true);
  assert.equal(await caller.cancel(skill, unknown.key), false);
  for (const { handle, code, state } of [
    { handle: unknown, code: "not_found", state: "unknown" },
    { handle: cancelled, code: "cancelled", state: "cancelled" },
    { handle: await caller.submit(skill, "retry"), code: "dead_letter", state: "dead_letter" },
    { handle: await caller.submit(skill, "throw"), code: "call_failed", state: "failed" },
  ]) {
    await assert.rejects(handle.result(), { code });
    await assert.rejects(handle.stream().next(), { code });
    assert.equal((await handle.status()).state, state);
  }
  assert.equal(runs, 3);
});

test("a stopped job keeps its parts and its progress", async () => {
  const { caller, skill } = await served(async function* (call) {
    yield "first";
    call.reportProgress(1);
    throw new Retry();
  }, { attempts: 1 });
  const handle = await caller.submit(skill);
  await assert.rejects(handle.result(), { code: "dead_letter" });
  const parts = handle.stream();
  assert.equal((await parts.next()).value, "first");
  await assert.rejects(parts.next(), { code: "dead_letter" });
  assert.equal((await handle.status()).progress, 1);
});

test("the time to wait is not the call's deadline", async () => {
  const finish = gate();
  const { caller, skill } = await served((call) => call.input ?? finish.opened.then(() => call.deadline - Date.now()));
  await caller.call(skill, 0);
  await assert.rejects(caller.call(skill, null, { key: "job", waitMs: 500, timeoutMs: 600_000 }), { code: "timeout" });
  finish.open();
  assert.ok(Number(await caller.handle(skill, "job").result()) > 500_000);
  const newcomer = await open("newcomer");
  await stalled(async () => {
    for (const agent of [caller, newcomer]) {
      await assert.rejects(agent.submit(skill, 1, { waitMs: 50 }), { code: "timeout", key: /^\w{32}$/ });
      await assert.rejects(agent.handle(skill, "job").status({ waitMs: 50 }), { code: "timeout" });
    }
  });
});

test("a skill that was never served is logged while its call waits", async () => {
  const caller = await open("caller");
  const waiting = assert.rejects(caller.submit(own("mistyped")), { code: "closed" });
  await until(() => logged.some(({ level, text }) => level === "warning" && text.includes(own("mistyped"))));
  await Promise.all([waiting, caller.close()]);
});

test("a delayed call waits", async () => {
  const { caller, skill } = await served(() => Date.now());
  const late = await caller.submit(skill, null, { delayMs: 600_000 });
  const began = Date.now();
  const soon = await caller.submit(skill, null, { delayMs: 500 });
  assert.ok(Number(await soon.result()) - began >= 490);
  assert.equal((await late.status()).state, "delayed");
});

test("a strict key refuses another request, and a refusal is not the key's result", async () => {
  const { caller, skill } = await served((call) => call.input, { maxInput: 10 });
  await assert.rejects(caller.call(skill, "far too long", { key: "a" }), { code: "too_large" });
  assert.equal(await caller.call(skill, "first", { key: "a" }), "first");
  assert.equal(await caller.call(skill, "first", { key: "a", strictKey: true }), "first");
  await assert.rejects(caller.submit(skill, "second", { key: "a", strictKey: true }), { code: "key_reused" });
});
