// A worker drains on SIGTERM.
import assert from "node:assert/strict";
import { backend, open, own, replica, runtime, stalled, test } from "./kit.mjs";

test("SIGTERM also ends a program with other work or a blocked event loop, unless the program listens", async () => {
  /** @param {string} before @param {string} after */
  const run = (before, after) => replica(`agent.skill(skill, () => 1).serve({ graceMs: 0 });
    await agent.start();
    ${before};
    process.kill(process.pid, "SIGTERM");
    ${after};`).ended;
  const block = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5000); process.exit(7)";
  const listen = `process.on("SIGTERM", () => {})`;
  const [busy, blocked, listening] = await Promise.all([run("", "await sleep(1e6)"), run("", block), run(listen, block)]);
  assert.equal(busy, "143");
  // On the module, only Deno tells a second thread of the signal.
  const onModule = runtime === "deno" ? /^SIGKILL .*blocked after SIGTERM/s : /^7 .*event loop/s;
  assert.match(blocked, backend === "native" ? /^143 .*blocked after SIGTERM/s : onModule);
  assert.match(listening, /^7/);
});

test("after SIGTERM a handler gets the grace period of serve", async () => {
  const worker = replica(`await agent.skill(skill, async ({ signal }) => {
      const began = performance.now();
      process.kill(process.pid, "SIGTERM");
      await sleep(8000, null, { signal }).catch(() => console.log("aborted after", performance.now() - began));
    }).serve({ graceMs: 300 });`);
  const caller = await open("caller");
  await caller.submit(own("skill"));
  const output = await worker.ended;
  assert.ok(Number(/aborted after (\d+)/.exec(output)?.[1]) >= 250, output);
});

test("serve leaves SIGTERM to a program that listens for it", async () => {
  const worker = replica(`process.once("SIGTERM", () => console.log("mine"));
    await agent.skill(skill, () => agent.isHealthy).serve();`);
  const caller = await open("caller");
  await caller.call(own("skill"));
  worker.child.kill();
  await worker.prints(/mine/);
  assert.equal(await caller.call(own("skill")), true);
  // Deno ignores a second `kill` of a child.
  process.kill(worker.child.pid, "SIGTERM");
  assert.equal(await worker.ended, "SIGTERM mine");
});

test("SIGTERM ends a worker that still waits for the relay", async () => {
  const worker = replica(`console.log("open");
    for await (const _ of process.stdin);
    setTimeout(() => process.kill(process.pid, "SIGTERM"), 100);
    await agent.skill(skill, () => 1).serve();`);
  await worker.prints(/open/);
  await stalled(async () => {
    worker.child.stdin.end();
    assert.match(await worker.ended, /^0 open/);
  });
});
