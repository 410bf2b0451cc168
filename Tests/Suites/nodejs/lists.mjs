// The lists of an agent's own jobs.

import assert from "node:assert/strict";
import { Ask } from "posthouse";
import { internal, open, served, stalled, test } from "./kit.mjs";

const frames = internal("frames");

/** @param {import("posthouse").Call} call */
function approve({ input, answer }) {
  if (input && answer === undefined) throw new Ask(input);
  return answer;
}

/** @param {import("posthouse").JobPage} page */
const names = ({ jobs }) => jobs.map(({ handle }) => `${handle.user ?? ""}:${handle.key}`);

test("another process lists the jobs by state and user, and answers a listed question", async () => {
  const { caller, skill } = await served(approve);
  const began = Date.now();
  await caller.call(skill);
  await caller.call(skill, null, { key: "done", user: "ann" });
  for (const user of ["ann", "bob", undefined]) {
    await (await caller.submit(skill, `Pay ${user}?`, { key: "open", user })).question();
  }
  await caller.submit(skill, null, { key: "late", delayMs: 600_000 });
  const inbox = await open("caller");
  assert.deepEqual(names(await inbox.jobs(skill)), [":late", ":open", "bob:open", "ann:open", "ann:done"]);
  assert.deepEqual(names(await inbox.jobs(skill, { user: "ann" })), ["ann:open", "ann:done"]);
  assert.deepEqual(names(await inbox.jobs(skill, { state: ["delayed", "succeeded"] })), [":late", "ann:done"]);
  assert.deepEqual(await (await open("stranger")).jobs(skill), { jobs: [], nextPageToken: undefined });

  const { jobs: [{ handle, status, created }, ...others] } = await inbox.jobs(skill, { state: "asking", user: "ann" });
  assert.deepEqual([others, status.question?.text, handle.id], [[], "Pay ann?", status.id]);
  assert.ok(created.getTime() >= began - 1_000 && created.getTime() <= Date.now() + 1_000);
  await handle.answer(status.question ?? assert.fail(), "yes");
  assert.equal(await handle.result(), "yes");
});

test("the pages of a list have each job once", async () => {
  const { caller, skill } = await served(approve);
  const keys = Array.from({ length: 53 }, (_, number) => `${number}`);
  await Promise.all(keys.map((key) => caller.submit(skill, null, { key, delayMs: 600_000 })));
  const first = await caller.jobs(skill);
  const second = await caller.jobs(skill, { limit: 2, pageToken: first.nextPageToken });
  const last = await caller.jobs(skill, { pageToken: second.nextPageToken });
  assert.deepEqual([first.jobs.length, second.jobs.length, last.nextPageToken], [50, 2, undefined]);
  assert.deepEqual([first, second, last].flatMap(names).sort(), keys.map((key) => `:${key}`).sort());
});

test("a malformed question does not hide its page", async () => {
  const { caller, skill } = await served(approve);
  const { encodeAsk } = frames;
  frames.encodeAsk = () => encodeAsk({ question: "{" });
  const job = await caller.submit(skill, "Pay?");
  await assert.rejects(job.question().finally(() => (frames.encodeAsk = encodeAsk)), { code: "invalid_result" });
  assert.deepEqual((await caller.jobs(skill)).jobs.map(({ status }) => [status.state, status.question]), [["asking", undefined]]);
});

test("a list refuses wrong options, and its wait ends", async () => {
  const { caller, skill } = await served(approve);
  for (const state of /** @type {any[]} */ (["open", "unknown", "", null, ["asking", 1]])) {
    await assert.rejects(caller.jobs(skill, { state }), { name: "TypeError", message: /^state must be one of waiting/ });
  }
  await assert.rejects(caller.jobs(skill, { limit: 0 }), TypeError);
  await assert.rejects(caller.jobs(skill, { limit: 201 }), { code: "bad_request", message: /1 to 200/ });
  await assert.rejects(caller.jobs(skill, { pageToken: "next" }), { code: "bad_request", message: /page token/ });
  await stalled(() => assert.rejects(caller.jobs(skill, { timeoutMs: 50 }), { code: "timeout" }));
});
