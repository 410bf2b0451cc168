import assert from "node:assert/strict";
import { Retry } from "posthouse";
import { gate, open, own, replica, served, test, until } from "./kit.mjs";

test("an invalid limit, or a pause without a time, is a TypeError that names it", async () => {
  const agent = await open("worker");
  for (const value of /** @type {any[]} */ ([0, -1, NaN, Infinity, true, "3", null, 1e-9])) {
    for (const name of ["rate", "maxRunning", "maxWaiting"]) {
      assert.throws(() => agent.skill("work", () => 1, { [name]: value }), RegExp(`^TypeError: ${name} must`));
    }
    await assert.rejects(agent.call("work", "", { attempts: value }), /attempts must/);
  }
  for (const time of [undefined, 0, -1]) assert.throws(() => new Retry(time, { pauseSkill: true }), /positive/);
});

test("a rate holds the second call back", async () => {
  const { caller, skill } = await served(() => 1, { rate: 0.00001 });
  await caller.call(skill, "");
  assert.match((await (await caller.submit(skill, "")).status()).detail, /rate limit/);
});

test("a full backlog says when to call again, and a pause precedes the free slot", async () => {
  const provider = gate();
  let starts = 0;
  const { caller, skill } = await served(async () => {
    starts += 1;
    await provider.opened;
    throw new Retry(600_000, { counts: false, pauseSkill: true });
  }, { maxRunning: 1, maxWaiting: 1 });
  const first = await caller.submit(skill, 1);
  await until(() => starts === 1);
  const second = await caller.submit(skill, 2);
  /** @type {any} */
  const error = await caller.call(skill, 3).catch((error) => error);
  assert.equal(error.code, "overloaded");
  assert.ok(error.message.includes(`${(error.retryAfterMs / 1000).toFixed(1)} s`));
  provider.open();
  await until(async () => (await first.status()).state === "delayed");
  assert.match((await second.status()).detail, /paused the skill/);
  assert.equal(starts, 1);
});

test("a caller can ask for fewer attempts, and learns that a call was never sent", async () => {
  const { caller, skill } = await served(() => Promise.reject(new Retry(1)));
  await assert.rejects(caller.call(skill, "", { attempts: 2 }), { code: "dead_letter", message: /attempt 2 was the last/ });
  await assert.rejects(caller.call("unserved", "", { timeoutMs: 200 }), { code: "timeout", reason: "call_unsent" });
});

test("a call that an unlisted skill refuses goes to another release", async () => {
  const options = { listed: false, attempts: 1 };
  const { caller, skill } = await served((call) => call.attempt, options);
  for (const strict of [{ inputSchema: { type: "integer" } }, { maxInput: 2 }]) {
    await (await open("worker")).skill(skill, () => 0, { ...options, ...strict }).start();
  }
  for (const affinity of "abcdef") assert.equal(await caller.call(skill, "text", { affinity }), 1);
});

test("a request whose decoding stalls the worker is decoded once", async () => {
  const worker = replica(`const { parse } = JSON;
    let loads = 0;
    JSON.parse = (text, ...rest) => {
      if (text === '["slow"]') for (loads += 1; agent.health.skills[skill].state !== "stalled"; );
      return parse(text, ...rest);
    };
    await agent.skill(skill, () => loads, { attempts: 1 }).start();
    console.log("ready");`);
  await worker.prints(/ready/);
  assert.equal(await (await open("caller")).call(own("skill"), ["slow"], { timeoutMs: 20_000 }), 1);
});
