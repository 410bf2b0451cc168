// Calls that are addressed to one worker.

import assert from "node:assert/strict";
import { Ask } from "posthouse";
import { gate, open, own, served, test } from "./kit.mjs";

test("a session stays at one worker for all its skills, and fails when that is gone", async () => {
  const skills = [own("first"), own("second")];
  const workers = [await open("worker"), await open("worker")];
  for (const [number, worker] of workers.entries()) {
    for (const skill of skills) worker.skill(skill, (call) => `${number} ${call.worker}`);
    await worker.start();
  }
  const caller = await open("caller");
  const session = caller.session();
  const results = await Promise.all(Array.from({ length: 40 }, (_, index) => session.call(skills[index % 2])));
  const number = parseInt(String(results[0]));
  assert.deepEqual([...new Set(results)], [`${number} ${session.worker}`]);
  assert.equal(await caller.session({ worker: session.worker }).call(skills[1]), results[0]);

  const begunByJob = caller.session();
  const job = await begunByJob.submit(skills[0]);
  assert.equal(await begunByJob.call(skills[1]), await job.result());
  assert.equal(String(await job.result()).slice(2), job.worker);

  await workers[number].close();
  await assert.rejects(session.call(skills[0]), { code: "worker_gone" });
  assert.throws(() => caller.session({ worker: "" }), TypeError);
});

test("after a first call that no worker has run, the next one chooses", async () => {
  const { caller, skill } = await served((call) => call.worker);
  const session = caller.session();
  const failing = assert.rejects(session.call(own("absent"), 1, { timeoutMs: 200 }), { code: "timeout" });
  assert.equal(await session.call(skill), session.worker);
  await failing;
});

test("a control call reaches a worker whose slots are full", async () => {
  const stop = gate();
  const { caller, skill } = await served(async function* ({ isControl }) {
    yield isControl;
    await (isControl ? stop.open() : stop.opened);
  }, { concurrency: 1, controlSlots: 1 });
  const session = caller.session();
  for await (const _ of session.stream(skill)) assert.deepEqual(await session.call(skill, 1, { control: true }), [true]);
});

test("only the first job's own end lets the next call choose", async () => {
  const { caller, skill } = await served((call) => {
    if (call.input === "hold") throw new Ask("Sure?");
    return call.input ? assert.fail("refused") : call.worker;
  });
  for (const fails of [true, false]) {
    const session = caller.session();
    const job = await session.submit(skill, fails);
    await caller.handle(skill, job.key).question();
    Object.assign(job, { follow: () => Promise.reject(new Error("unreadable")) });
    await assert.rejects(session.call(skill), /unreadable/);
    Reflect.deleteProperty(job, "follow");
    assert.equal(await session.call(skill), job.worker);
  }
  const [cancelled, expired, erased] = [caller.session(), caller.session(), caller.session()];
  await (await cancelled.submit(skill, 0, { delayMs: 60_000 })).cancel();
  await expired.submit(skill, "hold", { timeoutMs: 1_000 });
  for (const session of [cancelled, expired]) assert.equal(await session.call(skill), session.worker);
  await (await erased.submit(skill)).erase();
  await assert.rejects(erased.call(skill), { code: "worker_gone" });
});
