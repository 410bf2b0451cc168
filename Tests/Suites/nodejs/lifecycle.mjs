// Starts and stops of workers that overlap, fail or are given up.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { commandsOf, gate, logged, open, own, program, served, test, until } from "./kit.mjs";

test("the library gets a skill's defaults, and its options as they were when it was added", async () => {
  const agent = await open("worker");
  const options = { keepMs: 0, leaseMs: 20_000.5, attemptTimeoutMs: 0.2, retry: { initialMs: 7 } };
  agent.skill(own("plain"), () => 1).skill(own("tuned"), () => 1, options);
  options.keepMs = 9;
  options.retry.initialMs = 9;
  const supervised = await commandsOf("encodeSupervise", async () => {
    const commands = await commandsOf("encodeServe", () => agent.start());
    assert.deepEqual(commands.map(({ keepMs, leaseMs }) => [keepMs, leaseMs]), [[86_400_000, 10_000], [0, 20_001]]);
  });
  assert.deepEqual(supervised.map((command) => [command.attemptTimeoutMs, command.backoffInitialMs]), [[0, 0], [1, 7]]);
});

test("a close aborts a start hook, serves nothing, and runs the stop hook only if the start hook succeeds", async () => {
  for (const succeeds of [true, false]) {
    const agent = await open("worker");
    const skill = own("skill");
    const begun = gate();
    let stops = 0;
    const starting = agent.skill(skill, () => 1, {
      async onStart(signal) {
        begun.open();
        await once(signal, "abort");
        await nextTurn();
        assert.ok(succeeds);
      },
      onStop: () => (stops += 1),
    }).start();
    await begun.opened;
    assert.equal(agent.health.skills[skill].state, "starting");
    await Promise.all([starting, agent.close()]);
    assert.deepEqual([stops, agent.fingerprints.size], [Number(succeeds), 0]);
  }
});

test("a close directly after a start runs no hook, and a closed agent neither starts nor is healthy", async () => {
  const agent = await open("worker");
  let starts = 0;
  agent.skill(own("acme/skill"), () => 1, { onStart: () => (starts += 1) });
  await Promise.all([agent.start(), agent.close()]);
  await assert.rejects(agent.start(), { code: "closed" });
  assert.deepEqual([starts, agent.isHealthy, agent.health.reason], [0, false, "the agent is closed"]);
});

test("a start that runs out of time, and a serve that is aborted in its start, stop the worker", async () => {
  const agent = await open("worker");
  const skill = own("acme/skill");
  /** @type {AbortSignal[]} */
  const signals = [];
  agent.skill(skill, () => 1, { onStart: (signal) => signals.push(signal) && once(signal, "abort") });
  await assert.rejects(agent.start({ timeoutMs: 10 }), { code: "timeout" });
  const controller = new AbortController();
  const serving = agent.serve({ signal: controller.signal });
  await until(() => signals.length === 2);
  controller.abort();
  await assert.rejects(serving, { name: "AbortError" });
  assert.deepEqual([...signals.map(({ aborted }) => aborted), agent.health.skills[skill].state], [true, true, "stopped"]);
});

test("an aborted serve gives no grace, and the next start waits for its stop hook", async () => {
  /** @type {string[]} */
  const steps = [];
  const finish = gate();
  const { worker, caller, skill } = await served(() => 1, {
    onStart: () => steps.push("start"),
    async onStop() {
      steps.push("stopping");
      await finish.opened;
      steps.push("stopped");
    },
  });
  const controller = new AbortController();
  const serving = assert.rejects(worker.serve({ signal: controller.signal }), { name: "AbortError" });
  await worker.start();
  const ends = await commandsOf("encodeEnd", async () => {
    controller.abort();
    await until(() => steps.includes("stopping"));
  });
  const starting = worker.start();
  await nextTurn();
  finish.open();
  await Promise.all([serving, starting]);
  assert.deepEqual([ends, steps], [[{ graceMs: 0 }], ["start", "stopping", "stopped", "start"]]);
  assert.equal(await caller.call(skill), 1);
});

test("an aborted serve leaves the grace period of a close alone, and a second close waits for the first", async () => {
  const begun = gate();
  const finish = gate();
  const { worker, caller, skill } = await served(() => {
    begun.open();
    return finish.opened;
  });
  const controller = new AbortController();
  const serving = worker.serve({ signal: controller.signal });
  await caller.submit(skill);
  await begun.opened;
  const ends = await commandsOf("encodeEnd", async () => {
    void worker.close();
    controller.abort();
    await assert.rejects(serving, { name: "AbortError" });
  });
  finish.open();
  await worker.close();
  assert.deepEqual([ends, worker.health.skills[skill].state], [[{ graceMs: 10_000 }], "stopped"]);
});

test("a second close shortens the grace period of the first", async () => {
  const begun = gate();
  const { worker, caller, skill } = await served((call) => {
    begun.open();
    return once(call.signal, "abort");
  });
  await caller.submit(skill);
  await begun.opened;
  const began = performance.now();
  await Promise.all([worker.close({ graceMs: 20_000 }), worker.close({ graceMs: 0 })]);
  assert.ok(performance.now() - began < 15_000);
});

test("the stop hook follows the last handler, can still make calls, and its error is logged", async () => {
  const helper = await open("helper");
  await helper.skill(own("echo"), (call) => call.input).start();
  let running = 0;
  const { worker, caller, skill } = await served(async (call) => {
    running += 1;
    await once(call.signal, "abort");
    await sleep(call.input);
    running -= 1;
  }, {
    /** @returns {Promise<void>} */
    async onStop() {
      throw await worker.call(own("echo"), `${running} handlers run`);
    },
  });
  for (const cleanupMs of [150, 300]) await caller.submit(skill, cleanupMs);
  await until(() => running === 2);
  await worker.close({ graceMs: 0 });
  const warnings = logged.filter(({ agent, text }) => agent === worker.name && /stop hook|still run/.test(text));
  assert.deepEqual(warnings.map(({ error }) => error), ["0 handlers run"]);
});

test("the registry has a skill's short name, description and tags, and no unlisted skill", async () => {
  const agent = await open("worker");
  agent.skill(own("acme/shown"), () => 1, { description: "Counts.", tags: { team: "red" } });
  await agent.skill(own("hidden"), () => 1, { listed: false }).start();
  await until(async () => (await agent.discover(own("shown"))).length > 0);
  const [{ skills }] = await agent.discover(own("shown"), { tags: { team: "red" } });
  const tags = { team: "red", "posthouse.queue": own("acme/shown") };
  assert.deepEqual(skills, [{ id: own("shown"), description: "Counts.", tags }]);
  assert.deepEqual(await agent.discover(own("shown"), { tags: { team: "blue" } }), []);
});

test("the watchdog has the longest grace period of those that still serve, and the last one stops listening", async () => {
  const text = `import { internal } from "./kit.mjs";
    const native = internal("native");
    const { onSigterm } = internal("sigterm");
    const { addon } = native;
    const seen = [];
    function resetWatchdog(seconds) {
      seen.push(seconds + "/" + process.listenerCount("SIGTERM"));
      addon.resetWatchdog(seconds);
    }
    native.addon = Object.create(addon, { resetWatchdog: { value: resetWatchdog } });
    const before = process.listenerCount("newListener");
    for (const end of [30_000, 1200].map((graceMs) => onSigterm(graceMs, () => {}))) end();
    console.log(...seen, process.listenerCount("newListener") - before);`;
  assert.equal(await program(text), "0 31/1 31/1 3/1 0/0 0");
});

test("SIGTERM drains every server once, also one of another copy of the package and one that begins later", async () => {
  const text = `import { internal, reload } from "./kit.mjs";
    const serve = (name) => internal("sigterm").onSigterm(60_000, () => console.log(name));
    serve("other");
    reload();
    ["first", "second"].forEach(serve);
    process.emit("SIGTERM");
    process.emit("SIGTERM");
    serve("late");`;
  assert.equal(await program(text), "0 first\nsecond\nother\nlate");
});

test("a skill can be defined again while it is served, and its agent opened again", async () => {
  const agent = await open("worker");
  const skill = own("skill");
  const [begun, finish] = [gate(), gate()];
  /** @type {string[]} */
  const steps = [];
  agent.skill(`acme/${skill}`, () => "never").skill(skill, () => {
    begun.open();
    return finish.opened.then(() => "old");
  }, { onStop: () => steps.push("old stops") });
  const serving = agent.serve().then(() => steps.push("served"));
  const running = agent.call(skill);
  await begun.opened;
  agent.skill(skill, () => "skipped", { onStart: () => steps.push("skipped starts") });
  agent.skill(skill, () => "new", { onStart: () => steps.push("new starts") });
  assert.throws(() => agent.skill(skill, () => "wrong", { inputSchema: "{" }), TypeError);
  const next = agent.call(skill);
  finish.open();
  assert.deepEqual([await running, await next, steps], ["old", "new", ["old stops", "new starts"]]);
  // By the end of a later start, `serve` is waiting for its workers to end.
  await agent.start();
  assert.equal(await agent.skill(skill, () => "newer").call(skill, 1, { timeoutMs: 10_000 }), "newer");
  await Promise.all([agent.close(), serving]);
  const again = await open("worker");
  await again.skill(skill, () => "again").start();
  assert.deepEqual([await again.call(skill), again.fingerprint], ["again", agent.fingerprint]);
});
