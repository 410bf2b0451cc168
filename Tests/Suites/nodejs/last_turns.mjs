// What becomes of a call with a saved state: its abort hook, and its way through releases.

import assert from "node:assert/strict";
import { Ask } from "posthouse";
import { logged, open, own, served, test, until } from "./kit.mjs";

/** @param {import("posthouse").CallHandle} job @param {string} lastTurn */
const reaches = (job, lastTurn) => until(async () => (await job.status()).lastTurn === lastTurn);

/** @param {import("posthouse").Call<any>} call */
async function reserve(call) {
  if (call.input.end === "park") throw new Ask("Pay?", { state: call.input });
  if (call.input.end !== "unsaved") await call.save(call.input);
  assert.equal(call.input.end, "succeed");
}

test("the abort hook gets the state and the code of each call that has saved and has not succeeded", async () => {
  /** @type {unknown[]} */
  const seen = [];
  const { caller, skill } = await served(reserve, {
    inputSchema: { type: "object", required: ["end"] },
    onAbort: ({ id, input, state, abortCode, caller }) => seen.push([id, input, state, abortCode, caller.user]),
  });
  for (const end of ["succeed", "unsaved"]) {
    const job = await caller.submit(skill, { end });
    await job.question();
    assert.equal((await job.status()).lastTurn, "");
  }
  for (const { end, code, timeoutMs } of [
    { end: "park", code: "cancelled" },
    { end: "park", code: "timeout", timeoutMs: 3_000 },
    { end: "throw", code: "call_failed" },
  ]) {
    const job = await caller.submit(skill, { end }, { timeoutMs, user: "ann" });
    await job.question();
    if (code === "cancelled") await job.cancel();
    await reaches(job, "done");
    assert.deepEqual(seen.splice(0), [[job.id, undefined, { end }, code, "ann"]]);
  }
});

test("the last turn waits for a worker, which cancels the child before it runs the hook", async () => {
  await (await open("partner")).skill(own("child"), reserve).start();
  /** @type {import("posthouse").Handler} */
  const parent = async (call) => {
    await call.save("reserved");
    return call.call(own("child"), { end: "park" }, { name: "pay" });
  };
  const { worker, caller, skill } = await served(parent, { onAbort: () => assert.fail("the closed worker has run the hook") });
  const job = await caller.submit(skill);
  await job.question();
  await worker.close();
  await job.cancel();
  const next = await open("worker");
  const childState = async () => (await next.jobs(own("child"))).jobs[0].status.state;
  assert.deepEqual([(await job.status()).lastTurn, await childState()], ["pending", "asking"]);
  /** @type {unknown[]} */
  const seen = [];
  await next.skill(skill, parent, { onAbort: async ({ state }) => seen.push(state, await childState()) }).start();
  await reaches(job, "done");
  assert.deepEqual(seen, ["reserved", "cancelled"]);
});

test("an abort hook that throws is logged and retried, until its attempts are used up", async () => {
  let failures = 0;
  const { caller, skill } = await served(reserve, {
    attempts: 2,
    retry: { on: [], initialMs: 1, maximumMs: 1 },
    async onAbort(call) {
      await assert.rejects(call.submit(call.skill, null, { name: "a" }), /last turn has no children/);
      if (failures-- > 0) throw new RangeError("the bank is down");
    },
  });
  for (const [count, lastTurn] of /** @type {const} */ ([[1, "done"], [Infinity, "failed"]])) {
    failures = count;
    const job = await caller.submit(skill, { end: "park" });
    await job.question();
    await job.cancel();
    await reaches(job, lastTurn);
    const line = logged.find(({ text }) => text.includes(`${job.id}`));
    assert.match(`${line?.text} ${line?.error}`, /^the abort hook of .* will be attempted again .* the bank is down$/);
    assert.equal((await job.status()).state, "cancelled");
  }
  assert.throws(() => caller.skill(skill, reserve, { onAbort: /** @type {any} */ (1) }), /onAbort must be a function/);
});

test("a parked call waits for a release that accepts it, which reads the version of its state", async () => {
  /** @type {import("posthouse").Handler} */
  const handler = ({ state, stateVersion }) => {
    if (state === undefined) throw new Ask(`version "${stateVersion}"`, { state: "reserved" });
    return stateVersion;
  };
  const { worker, caller, skill } = await served(handler, { version: "1" });
  const job = await caller.submit(skill, "text");
  const question = (await job.question()) ?? assert.fail();
  assert.equal(question.text, 'version ""');
  await worker.skill(skill, handler, { version: "2", inputSchema: { type: "number" } }).start();
  await job.answer(question, true);
  await until(() => logged.some(({ text }) => text.includes(`${job.id}`)));
  await assert.rejects(job.result({ waitMs: 500 }), { code: "timeout" });
  await worker.skill(skill, handler, { version: "3" }).start();
  assert.equal(await job.result(), "1");
});

test("another request under a stopped job's key has its own id, and the same request keeps the id", async () => {
  const { caller, skill } = await served((call) => {
    throw new Ask(call.id);
  });
  const ids = [];
  for (const order of [1, 1, 2]) {
    const job = await caller.submit(skill, order, { key: "refund" });
    ids.push(job.id);
    assert.equal((await job.question())?.text, ids.at(-1));
    await job.cancel();
  }
  assert.equal(ids[1], ids[0]);
  assert.match(ids[2], new RegExp(`^${ids[0]}[\\da-f]{16}$`));
});
