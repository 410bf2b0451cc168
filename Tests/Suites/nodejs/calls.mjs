import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { getEventListeners, once } from "node:events";
import { createReadStream } from "node:fs";
import { Readable } from "node:stream";
import { Retry } from "posthouse";
import { abortAfter, logged, open, own, served, stalled, test, until } from "./kit.mjs";

test("bytes, text and JSON keep their kind, also in several pieces", async () => {
  const { caller, skill } = await served((call) => call.input);
  const large = [randomBytes(6 << 20), "€".repeat(4e5)];
  for (const value of ["", "grüße 🙂", Buffer.alloc(0), null, 0, false, [], { a: [1.5, "x"] }, ...large]) {
    assert.deepEqual(await caller.call(skill, value), value);
  }
  assert.equal(await caller.call(skill), null);
  assert.deepEqual(await caller.call(skill, new Uint16Array([1, 2, 3]).subarray(1, 2)), Buffer.from("\x02\0"));
});

test("calls at once get their own results, and leave no listener on their signal", async () => {
  const { caller, skill } = await served(async (call) => call.input);
  const { signal } = new AbortController();
  const numbers = [...Array(100).keys()];
  assert.deepEqual(await Promise.all(numbers.map((n) => caller.call(skill, n, { signal }))), numbers);
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

test("parts stream both ways, also from a buffer that is used again", async () => {
  const { caller, skill } = await served((call) => call.parts(), { streamInput: true });
  function* letters() {
    const buffer = Buffer.alloc(1);
    for (const letter of [97, 98, 99]) yield buffer.fill(letter);
  }
  const parts = [];
  for await (const part of caller.stream(skill, letters())) parts.push(String(part));
  assert.deepEqual(parts, ["a", "b", "c"]);
  assert.deepEqual(await caller.call(skill, Readable.from([1, "two"])), [1, "two"]);
});

test("leaving a stream stops a producer that never waits", async () => {
  let hasEnded = false;
  const { caller, skill } = await served(function* () {
    try {
      for (;;) yield Buffer.alloc(50_000);
    } finally {
      hasEnded = true;
    }
  });
  for await (const _ of caller.stream(skill)) break;
  await until(() => hasEnded);
});

test("an abort and a deadline reach the caller and the handler", async () => {
  const controller = new AbortController();
  let hasHeard = false;
  const { caller, skill } = await served(async (call) => {
    controller.abort(new Error("enough"));
    await once(call.signal, "abort");
    hasHeard = true;
  });
  await assert.rejects(caller.call(skill, 1, { signal: controller.signal }), /enough/);
  await until(() => hasHeard);
  await assert.rejects(caller.call(skill, 1, { signal: controller.signal }), /enough/);
  await assert.rejects(caller.call(skill, new Readable({ read() {} }), { timeoutMs: 50 }), { code: "timeout" });
  await stalled(() => assert.rejects(caller.call(skill, 1, { signal: abortAfter(20) }), { name: "TimeoutError" }));
});

test("a failure of the handler or of the request's source ends that call alone", async () => {
  const { caller, skill } = await served((call) => {
    if (call.input === "throw") throw new RangeError("no way");
    if (call.input === "odd") throw Object.create(null);
    return call.input === "big" ? 1n : call.input;
  }, { maxInput: 1000 });
  await assert.rejects(caller.call(skill, createReadStream("no-such-file")), { code: "ENOENT" });
  await assert.rejects(caller.call(skill, "throw"), { code: "call_failed", message: /RangeError: no way/ });
  assert.ok(logged.some((event) => event.error instanceof RangeError));
  for (const input of ["odd", "big"]) await assert.rejects(caller.call(skill, input), { code: "call_failed" });
  await assert.rejects(caller.call(skill, "x".repeat(1001)), { code: "too_large" });
  assert.equal(await caller.call(skill, Readable.from(["a", "b"])), "ab");
});

test("a retry drops the parts so far, and the last one leaves a dead letter", async () => {
  const { caller, skill } = await served(async function* (call) {
    yield call.attempt;
    await new Promise((resolve) => setTimeout(resolve, 20));
    if (call.attempt < call.input) throw new Retry(1);
  }, { attempts: 2 });
  assert.deepEqual(await caller.call(skill, 2), [2]);
  await assert.rejects(caller.call(skill, 3), { code: "dead_letter" });
});

test("calls with one key share one result, and can be cancelled by it", async () => {
  /** @type {AbortSignal | undefined} */
  let waiting;
  const { caller, skill } = await served((call) => call.input ?? once((waiting = call.signal), "abort"));
  await caller.submit(skill, "first", { key: "a" });
  assert.equal(await caller.call(skill, "second", { key: "a" }), "first");
  await caller.submit(skill, null, { key: "b" });
  await until(() => waiting);
  await caller.cancel(skill, "b");
  await until(() => waiting?.aborted);
});

test("a skill is found, knows its caller, and refuses one that is not verified", async () => {
  const { worker, caller, skill } = await served((call) => [call.caller, call.traceparent], { requiresVerified: true });
  await until(async () => (await caller.discover(skill))[0]?.skills[0].tags["posthouse.queue"] === `acme/${skill}`);
  await caller.trustSkill(skill, worker.fingerprints.get(`acme/${skill}`) ?? "");
  await assert.rejects(caller.call(skill), { code: "unverified_caller" });
  const { name, fingerprint } = caller;
  await worker.trust(name, "acme", fingerprint);
  const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  // A worker keeps its verdict on a running caller for a second.
  await caller.close();
  const seen = await (await open("caller")).call(skill, 0, { traceparent });
  assert.deepEqual(seen, [{ id: `acme/${name}`, name, tenant: "acme", fingerprint, isVerified: true }, traceparent]);
});

test("a close lets a running handler finish, ends serve, and fails the agent's own calls", async () => {
  /** @type {((value: string) => void) | undefined} */
  let finish;
  const { worker, caller, skill } = await served(() => new Promise((resolve) => (finish = resolve)));
  const serving = worker.serve();
  const result = caller.call(skill);
  await until(() => finish);
  const closed = worker.close();
  setTimeout(() => finish?.("done"), 30);
  assert.equal((await Promise.all([result, closed, serving]))[0], "done");
  await Promise.all([assert.rejects(caller.call(skill), { code: "closed" }), caller.close()]);
  await assert.rejects(caller.call(skill), { code: "closed" });
});

test("replicas that start at once share a secret, and one with another is refused", async () => {
  const [first, second] = await Promise.all([open("worker"), open("worker")]);
  assert.equal(first.skillSecret, second.skillSecret);
  assert.notEqual(first.fingerprint, second.fingerprint);
  await first.skill(own("skill"), () => 1).start();
  await assert.rejects(first.serve({ signal: abortAfter(20) }), { name: "TimeoutError" });
  const stranger = await open("worker", { skillSecret: randomBytes(32).toString("hex") });
  await assert.rejects(stranger.skill(own("skill"), () => 2).serve(), { code: "wrong_skill_secret" });
});

test("wrong arguments are named, and the agent goes on", async () => {
  const { caller, skill } = await served((call) => call.input);
  /** @type {any} */
  const loose = caller;
  for (const [attempt, message] of /** @type {[() => unknown, RegExp][]} */ ([
    [() => loose.call(), /skill's name/],
    [() => loose.call(skill, 1, { timeout: 5 }), /unknown option timeout.*timeoutMs/],
    [() => loose.call(skill, 1, 5), /options/],
    [() => loose.call(skill, 1, { timeoutMs: NaN }), /timeoutMs/],
    [() => loose.call(skill, 1, { key: "a\0b" }), /key/],
    [() => loose.call(skill, Promise.resolve(1)), /Promise/],
    [() => loose.submit(skill, 1, { key: "" }), /key/],
    [() => loose.handle(skill), /key/],
    [() => loose.handle(skill, "a").result({ timeoutMs: 5 }), /unknown option timeoutMs.*waitMs/],
    [() => loose.call(skill, 1, { group: "" }), /group/],
    [() => loose.skill("x", () => 1, { retry: { on: RangeError } }), /array of error classes/],
    [() => loose.skill("x", () => 1, { retry: { factor: 0.5 } }), /factor/],
    [() => loose.skill("x", () => 1, { attemptTimeoutMs: 0 }), /attemptTimeoutMs/],
    [() => loose.skill("x", () => 1, { requiresVerified: "yes" }), /requiresVerified/],
    [() => loose.skill("x", () => 1, { callers: "other" }), /callers/],
    [() => loose.start(), /no skill/],
    [() => loose.createChannel("acme/a/\ud800"), /Unicode/],
    [() => loose.joinChannel("acme/a/b", { token: "t" }), /secret/],
  ])) {
    await assert.rejects(async () => attempt(), { name: "TypeError", message });
  }
  await assert.rejects(caller.call("no such/na me"), { name: "PosthouseError" });
  await assert.rejects(async () => (await open("thief", { apiKey: "sk_live_wrong" })).call(skill), { code: "unauthorized" });
  assert.equal(await caller.call(skill, 1), 1);
});
