// Calls that an agent makes for its users.

import assert from "node:assert/strict";
import { Ask } from "posthouse";
import { gate, open, served, test } from "./kit.mjs";

/** @param {import("posthouse").Call} call */
function approve({ answer, answeredBy }) {
  if (answer === undefined) throw new Ask("Pay?");
  return answeredBy ?? null;
}

test("a handler sees the user, and each user has its own keys", async () => {
  const { caller, skill } = await served((call) => `${call.caller.user} ${call.input}`);
  for (const [number, sender] of [caller, caller.session()].entries()) {
    const key = `key${number}`;
    assert.equal(await sender.call(skill, 1, { key, user: "ann" }), "ann 1");
    assert.equal((await sender.stream(skill, 2, { key, user: "bob" }).next()).value, "bob 2");
    assert.equal(await (await sender.submit(skill, 3, { key, user: "eve" })).result(), "eve 3");
    assert.equal(await sender.call(skill, 4, { key }), "undefined 4");
    assert.equal(await sender.call(skill, 1, { key, user: "ann", strictKey: true }), "ann 1");
  }
});

test("a stored handle has its user, and finds only that user's job", async () => {
  const { caller, skill } = await served(approve);
  const plain = await caller.submit(skill, null, { key: "a" });
  assert.deepEqual([JSON.stringify(plain), Object.keys(plain)], [JSON.stringify({ skill, key: "a" }), ["skill", "key"]]);
  const stored = JSON.parse(JSON.stringify(await caller.submit(skill, null, { key: "a", user: "ann" })));
  assert.deepEqual(stored, { skill, key: "a", user: "ann" });
  const other = await open("caller");
  const handle = other.handle(stored.skill, stored.key, { user: stored.user });
  assert.equal((await handle.question())?.text, "Pay?");
  assert.equal(await other.cancel(skill, "a", { user: "bob" }), false);
  assert.equal(await other.cancel(skill, "a", { user: "ann" }), true);
  await assert.rejects(handle.result(), { code: "cancelled" });
  assert.deepEqual([await handle.erase(), (await handle.status()).state], [true, "unknown"]);
  assert.equal((await plain.question())?.text, "Pay?");
});

test("the handler learns who has answered, by default the call's user", async () => {
  const { caller, skill } = await served(approve);
  for (const [user, answerer] of [["ann", "boss"], ["ann"], [undefined, "boss"], []]) {
    const job = await caller.submit(skill, null, { user });
    await job.answer((await job.question()) ?? assert.fail(), true, { user: answerer });
    assert.equal(await job.result(), answerer ?? user ?? null);
  }
  assert.equal(await caller.call(skill, null, { user: "ann", onQuestion: () => true }), "ann");
  assert.equal(await (await caller.submit(skill, null, { user: "bob" })).result({ onQuestion: () => true }), "bob");
});

test("users take turns, and one's group does not hold up another's", async () => {
  const submitted = gate();
  /** @type {unknown[]} */
  const users = [];
  const { caller, skill } = await served(async (call) => {
    users.push(call.caller.user);
    await submitted.opened;
  }, { concurrency: 1 });
  const jobs = await Promise.all(Array.from({ length: 20 }, () => caller.submit(skill, null, { user: "heavy" })));
  await Promise.all(["a", "b"].map(() => caller.submit(skill, null, { user: "heavy", group: "g", delayMs: 600_000 })));
  jobs.push(await caller.submit(skill, null, { user: "light", group: "g" }));
  submitted.open();
  await Promise.all(jobs.map((job) => job.result()));
  assert.ok(users.indexOf("light") <= 3, users.join());
});

test("a session tells its first job from another user's with the same key", async () => {
  const { caller, skill } = await served(approve);
  const session = caller.session();
  const first = await session.submit(skill, null, { key: "a", user: "ann" });
  await assert.rejects(session.submit(skill, null, { key: "a", user: "bob", waitMs: 300 }), { code: "timeout" });
  await first.answer((await first.question()) ?? assert.fail(), true);
  assert.equal(await session.call(skill, null, { key: "a", user: "bob", onQuestion: () => true }), "bob");
  assert.equal(session.worker, first.worker);
});

test("an empty user does not pass for none", async () => {
  const { caller, skill } = await served(approve);
  const job = await caller.submit(skill);
  const question = (await job.question()) ?? assert.fail();
  for (const user of /** @type {any[]} */ (["", null, 7])) {
    for (const use of [
      () => caller.call(skill, null, { user }),
      () => caller.stream(skill, null, { user }).next(),
      () => caller.submit(skill, null, { user }),
      () => caller.session().call(skill, null, { user }),
      async () => caller.handle(skill, job.key, { user }),
      () => caller.cancel(skill, job.key, { user }),
      () => caller.jobs(skill, { user }),
      () => job.answer(question, true, { user }),
    ]) {
      await assert.rejects(use, { name: "TypeError", message: /^user must be a string/ });
    }
  }
  await assert.rejects(caller.call(skill, null, { user: "x".repeat(513) }), { code: "bad_request" });
  assert.equal((await job.status()).state, "asking");
});
