// Every wait ends with its signal and its time, and leaves nothing behind.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { PosthouseError } from "posthouse";
import { commandsOf, gate, internal, open, own, served, stalled, test, until } from "./kit.mjs";

const { Limits, onAbort, settlesWithin } = internal("waiting");

test("a signal reaches the waits that remain, through one listener", async () => {
  const controller = new AbortController();
  /** @type {number[]} */
  const heard = [];
  const listen = (/** @type {number} */ number) => onAbort(controller.signal, () => heard.push(number));
  listen(0)();
  const [unlisten] = [1, 2, 3].map(listen);
  unlisten();
  assert.equal(getEventListeners(controller.signal, "abort").length, 1);
  controller.abort();
  assert.deepEqual(heard, [2, 3]);
});

test("a wait gives its work up at an abort and at its time, which may be zero or months", async () => {
  const controller = new AbortController();
  let givenUp = 0;
  const wait = (/** @type {object} */ options) => new Limits(options, "work").wait(gate().opened, () => (givenUp += 1));
  const long = assert.rejects(wait({ signal: controller.signal, timeoutMs: 2 ** 32 }), /enough/);
  await assert.rejects(wait({ timeoutMs: 0 }), { code: "timeout" });
  await sleep(5);
  controller.abort(new Error("enough"));
  await long;
  await assert.rejects(wait({ signal: controller.signal, timeoutMs: 1000 }), /enough/);
  assert.equal(givenUp, 3);
});

test("a wait that has ended leaves no timer and no listener", async () => {
  const timers = () => process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
  const { signal } = new AbortController();
  const limits = new Limits({ signal, timeoutMs: 5000 }, "work");
  await nextTurn();
  const before = timers();
  await limits.wait(Promise.resolve());
  await assert.rejects(limits.wait(Promise.reject(new Error())));
  assert.equal(await settlesWithin(Promise.reject(new Error()), 5000), true);
  assert.deepEqual([timers(), getEventListeners(signal, "abort").length], [before, 0]);
});

test("each method ends with its signal or its time while the relay is silent, also as an agent's first", async () => {
  const { caller, skill } = await served(() => 1);
  const agents = [caller, await open("newcomer")];
  await caller.call(skill);
  /** @param {AbortSignal} [signal] @param {number} [waitMs] @returns {Promise<unknown>[]} */
  const waits = (signal, waitMs) => agents.flatMap((agent) => [
    agent.call(skill, 1, { signal, waitMs, timeoutMs: Infinity }),
    agent.stream(skill, 1, { signal, waitMs, timeoutMs: Infinity }).next(),
    agent.submit(skill, 1, { signal, waitMs }),
    agent.cancel(skill, "a", { signal, timeoutMs: waitMs }),
    agent.handle(skill, "b").status({ signal, waitMs }),
    agent.handle(skill, "c").result({ signal, waitMs }),
    agent.handle(skill, "d").stream({ signal, waitMs }).next(),
  ]);
  const controller = new AbortController();
  const reason = new PosthouseError("another call has timed out", "timeout");
  await stalled(async () => {
    const ended = Promise.all([
      ...waits(controller.signal).map((wait) => assert.rejects(wait, (/** @type {unknown} */ error) => error === reason)),
      ...waits(undefined, 0).map((wait) => assert.rejects(wait, { code: "timeout" })),
      assert.rejects(agents[1].call(skill, 1, { timeoutMs: 1 }), { code: "timeout", message: /not sent/ }),
      assert.rejects(caller.submit(skill, 1, { key: "mine", waitMs: 1 }), { code: "timeout", key: "mine" }),
    ]);
    await nextTurn();
    controller.abort(reason);
    assert.ok(await settlesWithin(ended, 25_000));
    await ended;
  });
  assert.equal(reason.key, undefined);
});

test("jobs, streams and failed calls leave no listener on their signal", async () => {
  const { caller, skill } = await served((call) => (call.input ? assert.fail() : [1, 2].values()));
  const { signal } = new AbortController();
  const handle = await caller.submit(skill, null, { signal });
  await handle.result({ signal });
  await handle.status({ signal });
  await handle.cancel({ signal });
  for await (const _ of handle.stream({ signal }));
  for await (const _ of caller.stream(skill, null, { signal })) break;
  await assert.rejects(caller.call(skill, true, { signal }), { code: "call_failed" });
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

test("the library gets each method's default wait, and whole milliseconds", async () => {
  const { caller, skill } = await served(() => 1);
  const handle = await caller.submit(skill);
  /** @param {string} encoder @param {() => Promise<unknown>} work */
  const seconds = async (encoder, work) => Math.ceil((await commandsOf(encoder, work))[0].waitMs / 10_000) * 10;
  assert.equal(await seconds("encodeCall", () => caller.call(skill)), 0);
  assert.equal(await seconds("encodeCall", () => caller.submit(skill)), 60);
  assert.equal(await seconds("encodeFollow", () => handle.result()), 0);
  assert.equal(await seconds("encodeStatus", () => handle.status()), 30);
  assert.equal(await seconds("encodeCancel", () => caller.cancel(skill, handle.key)), 30);
  const [job] = await commandsOf("encodeCall", () => caller.submit(skill, 1, { delayMs: 0.2, timeoutMs: Infinity }));
  assert.deepEqual([job.delayMs, Number.isSafeInteger(job.timeoutMs), job.timeoutMs > 7 * 86_400_000], [1, true, true]);
});

test("first commands keep their order, and their wait for the tenant counts towards waitMs", async () => {
  const { caller, skill } = await served(() => 1);
  const options = { waitMs: 60_000 };
  /** @type {Promise<unknown>[]} */
  const answers = [];
  const [call] = await commandsOf("encodeCall", async () => {
    const [cancel] = await commandsOf("encodeCancel", async () => {
      await stalled(async () => {
        answers.push(caller.submit(skill, 1, { ...options, key: "a", delayMs: 600_000 }));
        answers.push(caller.handle(`acme/${skill}`, "a").cancel(options));
        await sleep(120);
      });
      await Promise.allSettled(answers);
    });
    assert.ok(cancel.waitMs <= 59_900);
  });
  assert.ok(call.waitMs <= 59_900);
  assert.match((await caller.handle(skill, "a").status()).state, /cancelled|unknown/);
});

test("an aborted stream yields none of the parts that have arrived", async () => {
  const { caller, skill } = await served(() => [1, 2, 3].values());
  const controller = new AbortController();
  const parts = caller.stream(skill, null, { key: "a", signal: controller.signal });
  await parts.next();
  await caller.handle(skill, "a").result();
  controller.abort(new Error("enough"));
  await assert.rejects(parts.next(), /enough/);
});

test("a request's source stays within the window, and is closed when the call is given up", async () => {
  const caller = await open("caller");
  const controller = new AbortController();
  let produced = 0;
  let isClosed = false;
  function* source() {
    try {
      while (++produced < 20) yield Buffer.alloc(1 << 20);
    } finally {
      isClosed = true;
    }
  }
  const call = caller.call(own("acme/unserved"), source(), { signal: controller.signal });
  await until(() => produced >= 5);
  await sleep(20);
  controller.abort();
  await assert.rejects(call, { name: "AbortError" });
  await until(() => isClosed);
  assert.equal(produced, 5);
});
