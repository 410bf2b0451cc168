import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { gate, open, own, served, test, until } from "./kit.mjs";

const NUMBERS = [...Array(12).keys()];

test("calls with one affinity key go to one replica", async () => {
  await served((call) => sleep(20, `first ${call.affinity}`));
  const { caller, skill } = await served((call) => sleep(20, `second ${call.affinity}`));
  const results = await Promise.all(NUMBERS.map(() => caller.call(skill, null, { affinity: "user-7" })));
  assert.match([...new Set(results)].join(), /^\w+ user-7$/);
});

test("a group runs one call at a time in the program's order, however the skill is named", async () => {
  /** @type {string[]} */
  const steps = [];
  const { caller, skill } = await served(async (call) => {
    steps.push(`${call.group} ${call.input}`);
    await sleep(5);
    steps.push("end");
  });
  await Promise.all(NUMBERS.map((n) => caller.call(n % 2 ? `acme/${skill}` : skill, n, { group: "chat" })));
  assert.deepEqual(steps, NUMBERS.flatMap((n) => [`chat ${n}`, "end"]));
});

test("a request is copied when the call is made, and a cancellation does not overtake it", async () => {
  const { caller, skill } = await served((call) => call.input[0]);
  const request = Buffer.alloc(1);
  assert.deepEqual(await Promise.all(NUMBERS.map((n) => caller.call(skill, request.fill(n), { group: "a" }))), NUMBERS);
  await Promise.allSettled([caller.submit(skill, [], { key: "k", group: "a", delayMs: 600_000 }), caller.cancel(skill, "k")]);
  assert.match((await caller.handle(skill, "k").status()).state, /cancelled|unknown/);
});

test("callers take turns", async () => {
  const begin = gate();
  let runs = 0;
  const { caller, skill } = await served(() => begin.opened.then(() => ++runs), { concurrency: 1 });
  await Promise.all(NUMBERS.map(() => caller.submit(skill)));
  const handle = await (await open("latecomer")).submit(skill);
  begin.open();
  assert.ok(Number(await handle.result()) <= 3);
});

test("a nested call inherits the deadline and the cancellation, unless it has a key", async () => {
  /** @type {Record<string, import("posthouse").Call>} */
  const children = {};
  const { caller, skill } = await served((call) => {
    children[call.input] = call;
    return once(call.signal, "abort");
  });
  const planner = await open("planner");
  const timeoutMs = 600_000;
  await planner.skill(own("plan"), async function* () {
    yield await sleep(1);
    await Promise.all([planner.call(skill, "plain", { timeoutMs }), planner.call(skill, "keyed", { timeoutMs, key: "a" })]);
  }).start();
  const parent = await caller.submit(own("plan"), null, { timeoutMs: 200_000 });
  await until(() => children.plain && children.keyed);
  assert.ok(children.plain.deadline < Date.now() + 210_000);
  assert.ok(children.keyed.deadline > Date.now() + 500_000);
  await parent.cancel();
  await until(() => children.plain.signal.aborted);
  assert.equal((await planner.handle(skill, "a").status()).state, "running");
});

test("a skill that calls itself says when it can get no slot", async () => {
  const agent = await open("planner");
  const skill = own("plan");
  await agent.skill(skill, (call) => {
    return call.input === 0 ? "done" : agent.call(skill, Number(call.input) - 1).catch((error) => error.code);
  }, { concurrency: 2 }).start();
  assert.equal(await agent.call(skill, 1), "done");
  assert.equal(await agent.call(skill, 2), "no_free_slot");
});
