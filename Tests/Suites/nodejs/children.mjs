// The jobs that a handler starts through its call.

import assert from "node:assert/strict";
import { once } from "node:events";
import { Ask, Retry } from "posthouse";
import { gate, open, own, posthouse, served, test, until } from "./kit.mjs";

/** @typedef {import("posthouse").Handler<any>} Handler */

const schema = { type: "boolean" };

/** Serves a parent and the skill `own("child")`. `children` lists the latter's jobs.
 * @param {Handler} parent @param {Handler} child */
async function family(parent, child) {
  await (await open("partner")).skill(own("child"), child).start();
  const { worker, caller, skill } = await served(parent);
  return { caller, skill, children: async () => (await worker.jobs(own("child"))).jobs };
}

/** @param {import("posthouse").Call} call */
function approve({ input, answer, answeredBy }) {
  if (answer === undefined) throw new Ask({ message: `Pay ${input}?`, order: 2n ** 63n }, { schema });
  return [input, answer, answeredBy ?? null];
}

test("a later attempt finds a child by its name, and the child gets the request as it was", async () => {
  /** @type {unknown[]} */
  const runs = [];
  const { caller, skill } = await family(async (call) => {
    const input = { attempt: call.attempt };
    const calling = call.call(own("child"), input, { name: "first" });
    input.attempt = 0;
    const results = [await calling, await (await call.submit(own("child"), call.attempt, { name: "second" })).result()];
    if (call.attempt === 1) throw new Retry(1);
    return [...results, call.state ?? null];
  }, ({ input }) => runs.push(input));
  assert.deepEqual(await caller.call(skill), [1, 2, null]);
  assert.deepEqual(runs, [{ attempt: 1 }, 1]);
});

test("a child's deadline is its parent's or an earlier one, and its error reaches the parent", async () => {
  const { caller, skill } = await family(async (call) => {
    await assert.rejects(call.call(own("child"), true, { name: "failing" }), { code: "call_failed", type: "AssertionError" });
    return Promise.all([undefined, 9_000_000, 120_000].map(async (timeoutMs) => {
      return Math.round(Number(await call.call(own("child"), false, { name: `${timeoutMs}`, timeoutMs })) / 60_000);
    }));
  }, (call) => (call.input ? assert.fail() : call.deadline - Date.now()));
  assert.deepEqual(await caller.call(skill, null, { timeoutMs: 600_000 }), [10, 10, 2]);
});

test("a child's question climbs unchanged, and its answer leaves the parent's state and answer alone", async () => {
  const { caller, skill } = await family(async (call) => {
    if (call.answer === undefined) throw new Ask("Which?", { state: "reserved" });
    return [await call.call(own("child"), 40, { name: "pay" }), call.state, call.answer];
  }, approve);
  const job = await caller.submit(skill, null, { user: "ann" });
  await job.answer((await job.question()) ?? assert.fail(), "this");
  const question = (await job.question()) ?? assert.fail();
  assert.deepEqual([question.value, question.schema], [{ message: "Pay 40?", order: 2n ** 63n }, schema]);
  assert.equal(question.callId, job.id);
  await assert.rejects(job.answer(question, "yes"), { code: "invalid_request" });
  await job.answer(question, true, { user: "boss" });
  assert.deepEqual(await job.result(), [[40, true, "boss"], "reserved", "this"]);
});

test("the questions of several children climb one by one, however the handler awaits them", async () => {
  const { caller, skill } = await family(async (call) => {
    if (call.input !== "handles") {
      const calls = [1, 2, 3].map((number) => call.call(own("child"), number, { name: `${number}` }));
      return call.input === "all" ? Promise.all(calls) : [await calls[0], await calls[1], await calls[2]];
    }
    const handles = await Promise.all([1, 2, 3].map((number) => call.submit(own("child"), number, { name: `${number}` })));
    const results = handles.map((handle) => handle.result());
    return [await results[0], await results[1], await results[2]];
  }, approve);
  for (const way of ["all", "calls", "handles"]) {
    /** @type {string[]} */
    const asked = [];
    const result = await caller.call(skill, way, { onQuestion: ({ text }) => asked.push(text) && text !== "Pay 2?" });
    assert.deepEqual(result, [[1, true, null], [2, false, null], [3, true, null]]);
    assert.deepEqual(asked.sort(), ["Pay 1?", "Pay 2?", "Pay 3?"]);
  }
});

test("a question climbs from a child's stream, which then begins again", async () => {
  const { caller, skill } = await family(async (call) => {
    const parts = [];
    for await (const part of (await call.submit(own("child"), null, { name: "a" })).stream()) parts.push(part);
    return parts;
  }, function* ({ answer }) {
    yield answer ?? "before";
    if (answer === undefined) throw new Ask("Go on?");
  });
  assert.deepEqual(await caller.call(skill, null, { onQuestion: ({ text }) => `${text} Yes.` }), ["before", "Go on? Yes."]);
});

test("a streaming parent's parts come once, although it starts again after its child's question", async () => {
  const { caller, skill } = await family(async function* (call) {
    yield "before";
    yield await call.call(own("child"), 40, { name: "pay" });
  }, approve);
  const parts = [];
  for await (const part of caller.stream(skill, null, { onQuestion: () => true })) parts.push(part);
  assert.deepEqual(parts, ["before", [40, true, null]]);
  assert.deepEqual(await caller.call(skill, null, { onQuestion: () => true }), parts);
});

test("a parent can answer its children itself, and a question that nobody can answer fails", async () => {
  const { caller, skill } = await family(async (call) => {
    const first = await call.call(own("child"), 1, { name: "1", onQuestion: () => true });
    if (!call.canAsk) return [first, await call.call(own("child"), 2, { name: "2" }).catch(({ type }) => type)];
    const second = await (await call.submit(own("child"), 2, { name: "2" })).result({ onQuestion: () => false });
    const third = await call.submit(own("child"), 3, { name: "3" });
    await third.answer((await third.question()) ?? assert.fail(), true);
    return [first, second, await third.result()];
  }, approve);
  assert.deepEqual(await caller.call(skill), [[1, true, null], "Unanswerable"]);
  const result = await caller.call(skill, null, { onQuestion: () => assert.fail("a question has climbed") });
  assert.deepEqual(result, [[1, true, null], [2, false, null], [3, true, null]]);
});

test("a child is cancelled when its parent succeeds, fails or is cancelled", async () => {
  let started = gate();
  const { caller, skill, children } = await family(async (call) => {
    const child = await call.submit(own("child"), null, { name: "a" });
    await started.opened;
    if (call.input === "cancelled") await child.result();
    assert.equal(call.input, "succeeded");
  }, (call) => {
    started.open();
    return once(call.signal, "abort");
  });
  for (const state of ["succeeded", "failed", "cancelled"]) {
    started = gate();
    const job = await caller.submit(skill, state);
    await started.opened;
    if (state === "cancelled") await job.cancel();
    await until(async () => (await job.status()).lastTurn === "done");
    assert.equal((await job.status()).state, state);
  }
  assert.deepEqual((await children()).map(({ status }) => status.state), ["cancelled", "cancelled", "cancelled"]);
});

test("a child inherits the user inside a tenant, unless the handler names another or none", async () => {
  const abroad = await open("abroad", { apiKey: posthouse("tenant", "create", own("abroad")).api_key });
  /** @type {Handler} */
  const whose = (call) => call.caller.user ?? null;
  await abroad.skill("whose", whose, { callers: ["acme"] }).start();
  const { caller, skill } = await family(async (call) => {
    const results = [];
    for (const target of [own("child"), `${own("abroad")}/whose`]) {
      for (const user of [undefined, "bob", null]) {
        const child = await call.submit(target, null, { name: `${user}`, user });
        assert.equal(await child.result(), child.user ?? null);
        results.push(child.user ?? null);
      }
    }
    return results;
  }, whose);
  assert.deepEqual(await caller.call(skill, null, { user: "ann" }), ["ann", "bob", null, null, "bob", null]);
});

test("wrong arguments start no child, and neither does a call that has ended", async () => {
  /** @type {any} */
  let ended;
  const { caller, skill, children } = await family(async (/** @type {any} */ call) => {
    for (const start of [call.call, call.submit]) {
      await assert.rejects(start(own("child"), 1), { name: "TypeError", message: /child's name must be/ });
      await assert.rejects(start(own("child"), 1, { name: "" }), { name: "TypeError", message: /name must be/ });
      await assert.rejects(start(own("child"), 1, { name: "a", user: "" }), { name: "TypeError", message: /user must be/ });
      await assert.rejects(start(own("child"), 1, { name: "a", key: "k" }), { name: "TypeError", message: /unknown option key/ });
      await assert.rejects(start(own("child"), new Set(), { name: "a" }), TypeError);
      await assert.rejects(start(own("child"), 1, { name: "a", user: "a\nb" }), { code: "bad_request" });
    }
    ended = call;
  }, () => 1);
  await caller.call(skill);
  await assert.rejects(ended.call(own("child"), 1, { name: "late" }), { code: "cancelled" });
  assert.deepEqual(await children(), []);
});
