// A worker runs its hooks, reports its health, and drains.
import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { backend, gate, open, own, posthouse, replica, served, test, until } from "./kit.mjs";

/** Stores calls while the test's skill has no worker.
 * @param {unknown[]} inputs */
async function backlog(...inputs) {
  const { worker, caller, skill } = await served(() => {});
  await worker.close();
  const handles = [];
  for (const input of inputs) handles.push(await caller.submit(skill, input));
  return handles;
}

test("a blocked event loop is logged, and keeps only the call that blocks it", async () => {
  const [before, blocking, ...behind] = await backlog("before", "block", 1, 2, 3);
  const sick = replica(`await agent.skill(skill, async (call) => {
    if (call.input !== "block") return "sick";
    call.reportProgress("blocking");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  }, { leaseMs: 3000 }).serve();`);
  assert.equal(await before.result(), "sick");
  await sick.prints(/event loop/);
  const { caller, skill } = await served((call) => call.attempt);
  assert.deepEqual(await Promise.all(behind.map((handle) => handle.result())), [1, 1, 1]);
  assert.deepEqual(await Promise.all(behind.map(() => caller.call(skill))), [1, 1, 1]);
  await assert.rejects(blocking.result({ waitMs: 3000 }), { code: "timeout" });
  assert.equal((await blocking.status()).progress, "blocking");
});

test("a handler that ignores its signal holds its slot until it ends", async () => {
  const finish = gate();
  /** @type {AbortSignal[]} */
  const signals = [];
  const { caller, skill } = await served((call) => {
    signals.push(call.signal);
    return finish.opened;
  }, { concurrency: 1 });
  const first = await caller.submit(skill);
  await until(() => signals[0]);
  await first.cancel();
  await until(() => signals[0].aborted);
  const second = await caller.submit(skill);
  await sleep(500);
  assert.equal(signals.length, 1);
  finish.open();
  assert.equal(await second.result(), null);
});

test("a call that crashes its worker fails alone", async () => {
  const handles = await backlog(1, 2, "poison", 3);
  const outcomes = Promise.all(handles.map((handle) => handle.result().catch((error) => error.code)));
  const text = `await agent.skill(skill, async (call) => {
    await sleep(100);
    if (call.input === "poison") process.kill(process.pid, "SIGKILL");
    return sleep(200, call.input);
  }, { attempts: 2, leaseMs: 2000 }).serve();`;
  while ((await Promise.race([replica(text).ended, outcomes])) === "SIGKILL");
  assert.deepEqual(await outcomes, [1, 2, "dead_letter", 3]);
});

test("hooks surround the handlers, a close waits for their cleanup, and a deployment uses up no attempt", async () => {
  const [handle] = await backlog(null);
  for (const attempt of [1, 2]) {
    /** @type {unknown[]} */
    const steps = [];
    const { worker } = await served(async (call) => {
      steps.push(call.attempt);
      await once(call.signal, "abort");
      steps.push(await sleep(100, "cleanup"));
    }, {
      attempts: 2,
      onStart: async () => steps.push(await sleep(100, "start")),
      onStop: async () => steps.push(await sleep(10, "stop")),
    });
    await until(() => steps.length === 2);
    await worker.close({ graceMs: 0 });
    assert.deepEqual(steps, ["start", attempt, "cleanup", "stop"]);
  }
  await served((call) => call.attempt, { attempts: 2 });
  assert.equal(await handle.result(), 3);
});

test("a start hook that fails stops the other skills, and another start can follow", async () => {
  const agent = await open("worker");
  /** @type {string[]} */
  const stops = [];
  let hasModel = false;
  agent.skill(own("good"), () => 1, { onStop: () => stops.push("good") });
  agent.skill(own("bad"), () => 2, { onStart: () => assert.ok(hasModel, "no model"), onStop: () => stops.push("bad") });
  await assert.rejects(agent.start(), /no model/);
  assert.deepEqual(stops, ["good"]);
  assert.match(agent.health.skills[own("bad")].reason, /no model/);
  hasModel = true;
  await Promise.all([agent.start(), agent.start()]);
  assert.deepEqual([await agent.call(own("good")), await agent.call(own("bad"))], [1, 2]);
  await agent.close();
  assert.deepEqual(stops.sort(), ["bad", "good", "good"]);
});

test("a close ends although a handler and the hooks never do", async () => {
  let stuck = 0;
  const never = () => new Promise(() => (stuck += 1));
  const { worker, caller, skill } = await served(never);
  worker.skill(own("untidy"), () => 1, { onStop: never });
  await caller.submit(skill);
  const serving = worker.skill(own("slow"), () => 1, { onStart: never }).serve();
  await until(() => stuck === 2);
  await Promise.all([worker.close({ graceMs: 0 }), serving]);
  assert.deepEqual(Object.values(worker.health.skills).map(({ state }) => state), ["stopped", "stopped", "stopped"]);
});

test("serve drains on SIGTERM, and the program ends by itself", async () => {
  const [handle] = await backlog(null);
  const { ended } = replica(`await agent.skill(skill, async () => {
    process.kill(process.pid, "SIGTERM");
    while (agent.isHealthy) await sleep(5);
    process.kill(process.pid, "SIGTERM");
    return sleep(200, agent.health.skills[skill].state);
  }, { attempts: 1, onStop: () => console.log("stopped") }).serve();
  console.log(process.listenerCount("SIGTERM"));`);
  assert.equal(await ended, "0 stopped\n0");
  assert.equal(await handle.result(), "draining");
});

test("a worker is unhealthy while its tenant is suspended, and then serves again", async () => {
  const tenant = own("tenant");
  const agent = await open("worker", { apiKey: posthouse("tenant", "create", tenant).api_key });
  agent.skill("job", () => "done");
  assert.equal(agent.isHealthy, false);
  await agent.start();
  assert.deepEqual(agent.health, { isHealthy: true, reason: "", skills: { job: { state: "serving", reason: "" } }, backend });
  posthouse("tenant", "suspend", tenant);
  await until(() => agent.health.skills.job.state === "refused");
  assert.equal(agent.isHealthy, false);
  posthouse("tenant", "resume", tenant);
  await until(() => agent.isHealthy);
  assert.equal(await agent.call("job"), "done");
});
