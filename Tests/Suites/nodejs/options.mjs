// The defaults and options of calls and skills reach the relay and the handler.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Retry } from "posthouse";
import { gate, open, own, posthouse, served, stalled, test, until } from "./kit.mjs";

/** @param {AsyncIterable<unknown>} stream */
async function gather(stream) {
  const parts = [];
  for await (const part of stream) parts.push(part);
  return parts;
}

test("call, stream and submit pass their options on, and have their default deadlines", async () => {
  const { caller, skill } = await served(({ skill, affinity, group, tracestate, deadline, caller }) => {
    const seconds = Math.round((deadline - Date.now()) / 20_000) * 20;
    return [seconds, skill, affinity ?? null, group ?? null, tracestate, caller.isVerified];
  });
  /** @type {[number, (input: unknown, options?: import("posthouse").CallOptions) => Promise<unknown>][]} */
  const ways = [
    [60, (input, options) => caller.call(skill, input, options)],
    [60, async (input, options) => (await gather(caller.stream(skill, input, options)))[0]],
    [3600, async (input, options) => (await caller.submit(skill, input, options)).result()],
  ];
  const name = `acme/${skill}`;
  const trace = { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01`, tracestate: "a=b" };
  for (const [number, [seconds, ask]] of ways.entries()) {
    const key = `key${number}`;
    assert.deepEqual(await ask(1), [seconds, name, null, null, "", false]);
    assert.deepEqual(await ask(1, { timeoutMs: 500_000, affinity: "a", ...trace }), [500, name, "a", null, "a=b", false]);
    assert.deepEqual(await ask(1, { group: "g", key }), [seconds, name, null, "g", "", false]);
    await assert.rejects(ask(2, { key, strictKey: true }), { code: "key_reused" });
  }
});

test("the time that a first call waits for the agent's tenant counts towards its timeout", async () => {
  const { caller, skill } = await served((call) => call.deadline - Date.now());
  const options = { timeoutMs: 60_000 };
  /** @type {Promise<unknown>[]} */
  const results = [];
  await stalled(async () => {
    results.push(caller.call(skill, null, options));
    results.push(gather(caller.stream(skill, null, options)).then(([part]) => part));
    results.push(caller.submit(skill, null, options).then((handle) => handle.result()));
    await sleep(1000);
  });
  for (const leftMs of await Promise.all(results)) assert.ok(Number(leftMs) < 59_100, `${leftMs} ms are left`);
});

test("by default a worker runs 16 handlers at a time", async () => {
  const finish = gate();
  let runs = 0;
  const { caller, skill } = await served(() => ++runs && finish.opened);
  for (let n = 0; n < 16; n++) await caller.submit(skill);
  const last = await caller.submit(skill);
  await until(() => runs >= 16);
  assert.equal((await last.status()).state, "waiting");
  finish.open();
  await last.result();
});

test("by default a call has five attempts with one id, and only Retry leads to another", async () => {
  /** @type {string[]} */
  const ids = [];
  const { caller, skill } = await served((call) => {
    ids.push(call.id);
    throw call.input ? Object.assign(new Error(), call.input) : new Retry(1);
  });
  await assert.rejects(caller.call(skill), { code: "dead_letter" });
  assert.deepEqual(ids, Array(5).fill(ids[0]));
  await assert.rejects(caller.call(skill, { code: "ECONNRESET" }), { code: "call_failed" });
  assert.equal(ids.length, 6);
});

test("pauses grow by the factor up to the maximum, and a Retry sets its own", async () => {
  /** @type {number[]} */
  const starts = [];
  const { caller, skill } = await served((call) => {
    starts.push(performance.now());
    throw call.attempt === 4 ? new Retry(1300) : new Error("again");
  }, { retry: { on: [Error], initialMs: 20, factor: 100, maximumMs: 800 } });
  await assert.rejects(caller.call(skill, null, { timeoutMs: 15_000 }), /again/);
  const [, second, third, own] = starts.slice(1).map((start, n) => start - starts[n]);
  // Jitter takes up to half of a pause.
  assert.ok(second > 350 && third > 350 && own > 1250, String(starts));
});

test("a result expires after keepMs", async () => {
  const { caller, skill } = await served((call) => call.input, { keepMs: 2000 });
  const began = performance.now();
  await caller.call(skill, "first", { key: "a" });
  await until(async () => (await sleep(50, caller.handle(skill, "a").status())).state === "unknown");
  assert.ok(performance.now() - began > 1900);
  assert.equal(await caller.call(skill, "second", { key: "a" }), "second");
});

test("a handler is aborted when its lease cannot be renewed for leaseMs", async () => {
  /** @type {AbortSignal | undefined} */
  let signal;
  const { caller, skill } = await served((call) => {
    signal = call.signal;
    return call.attempt > 1 ? call.attempt : once(signal, "abort");
  }, { leaseMs: 2000 });
  const handle = await caller.submit(skill);
  await until(() => signal);
  const began = performance.now();
  await stalled(() => until(() => signal?.aborted));
  assert.ok(performance.now() - began < 6000);
  assert.equal(await handle.result(), 2);
});

test("callers admits the tenants that it names, and by default none", async () => {
  const [friend, stranger] = await Promise.all(["friend", "stranger"].map((name) => {
    return open(name, { apiKey: posthouse("tenant", "create", own(name)).api_key });
  }));
  const { worker, skill } = await served((call) => call.caller.tenant, { callers: [own("friend")] });
  await worker.skill(own("private"), () => 1).start();
  assert.equal(await friend.call(`acme/${skill}`), own("friend"));
  await assert.rejects(stranger.call(`acme/${skill}`), { code: "forbidden" });
  await assert.rejects(friend.call(`acme/${own("private")}`), { code: "forbidden" });
});

test("maxInput bounds the sum of a request's parts, and with streamInput each part", async () => {
  const { worker, caller, skill } = await served((call) => call.input, { maxInput: 1000 });
  await worker.skill(own("parts"), (call) => call.parts(), { maxInput: 1000, streamInput: true }).start();
  const full = randomBytes(1000);
  assert.deepEqual(await caller.call(skill, full), full);
  assert.deepEqual(await caller.call(skill, [Buffer.from("a"), Buffer.from("b")].values()), Buffer.from("ab"));
  await assert.rejects(caller.call(skill, [full, full].values()), { code: "too_large" });
  assert.deepEqual(await caller.call(own("parts"), [full, full].values()), [full, full]);
  await assert.rejects(caller.call(own("parts"), [Buffer.alloc(1001)].values()), { code: "too_large" });
});

test("the relay refuses a job that is far beyond maxInput", async () => {
  const { caller, skill } = await served((call) => call.input, { maxInput: 1000 });
  await assert.rejects(caller.submit(skill, Buffer.alloc(200_000)), { code: "too_large", message: /more than 1000 bytes/ });
});

test("an unused skill is deleted after idleLifeMs", async () => {
  const { worker, caller, skill } = await served((call) => call.input, { idleLifeMs: 1000 });
  assert.throws(() => worker.skill(own("never"), () => 1, { idleLifeMs: 0 }), /idleLifeMs/);
  const isListed = async () => (await caller.discover(skill)).length > 0;
  await until(isListed);
  await worker.close();
  await until(async () => !(await isListed()));
});

test("a stream keeps its parts apart, however few, empty or large", async () => {
  const large = [randomBytes(1 << 20), randomBytes((1 << 20) + 1), "€".repeat(15e5)];
  const streams = [[], ["one"], ["", Buffer.alloc(0), null, 0, false, "a", "b"], large];
  const { caller, skill } = await served((call) => streams[call.input].values());
  for (const [number, parts] of streams.entries()) {
    assert.deepEqual(await caller.call(skill, number), parts);
    assert.deepEqual(await gather(caller.stream(skill, number)), parts);
  }
});

test("after a retry, a stream goes on if its parts repeat, and fails if they differ", async () => {
  let read = gate();
  const { caller, skill } = await served(async function* (call) {
    yield call.input ?? call.attempt;
    await read.opened;
    if (call.attempt === 1) throw new Retry(1);
    yield "end";
  });
  for (const isJob of [false, true]) {
    for (const input of ["same", null]) {
      read = gate();
      const parts = isJob ? (await caller.submit(skill, input)).stream() : caller.stream(skill, input);
      assert.equal((await parts.next()).value, input ?? 1);
      read.open();
      assert.deepEqual(await gather(parts).catch((error) => error.code), input ? ["end"] : "stream_diverged");
    }
  }
});

test("a reader that pauses holds its handler back", async () => {
  let produced = 0;
  const { caller, skill } = await served(function* () {
    for (; produced < 24; produced++) yield Buffer.alloc(1 << 20);
  });
  const parts = caller.stream(skill, null, { timeoutMs: 600_000 });
  await parts.next();
  await sleep(1000);
  assert.ok(produced <= 16, String(produced));
  assert.equal((await gather(parts)).length, 23);
});
