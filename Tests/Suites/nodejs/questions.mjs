// Questions, saved states and cursors.

import assert from "node:assert/strict";
import { once } from "node:events";
import { Ask, Retry } from "posthouse";
import { gate, internal, logged, open, own, replica, served, test, until } from "./kit.mjs";

const questions = internal("question");
const schema = { type: "boolean" };

/** @param {import("posthouse").Call} call */
function approve({ answer, state, attempt }) {
  if (answer === undefined) throw new Ask({ message: "Pay?" }, { schema, state: { euros: 40 } });
  return { answer, state, attempt };
}

test("a callback answers, and without one the call fails at once", async () => {
  const { caller, skill } = await served(approve, { attempts: 1 });
  const result = await caller.call(skill, 1, { onQuestion: async ({ text }) => text !== "Pay?" });
  assert.deepEqual(result, { answer: false, state: { euros: 40 }, attempt: 1 });
  await assert.rejects(caller.call(skill), { type: "Unanswerable", data: { question: { message: "Pay?" }, schema } });
  await assert.rejects(caller.call(skill, 1, { onQuestion: () => {} }), { code: "invalid_request" });
  await assert.rejects(caller.call(skill, 1, { onQuestion: () => Promise.reject(new RangeError()) }), RangeError);
  const job = await caller.submit(skill, 1, { questions: false });
  assert.equal(await job.question(), undefined);
  await assert.rejects(job.result(), { type: "Unanswerable" });
});

test("the first fitting answer wins, from any agent of the name, and ends a callback's wait", async () => {
  const { caller, skill } = await served(approve);
  const job = await caller.submit(skill);
  const id = job.id;
  const found = (await open("caller")).handle(skill, job.key);
  const question = (await found.question()) ?? assert.fail();
  assert.deepEqual([question.callId, found.id, question.schema, (await job.status()).state], [id, id, schema, "asking"]);
  /** @type {AbortSignal | undefined} */
  let waiting;
  const result = job.result({ onQuestion: (_, signal) => once((waiting = signal), "abort").then(assert.fail) });
  await until(() => waiting);
  await assert.rejects(found.answer({ ...question, schema: undefined }, "yes"), { code: "invalid_request" });
  await assert.rejects(found.answer("0".repeat(16), true), { code: "question_closed" });
  await assert.rejects(caller.handle(skill, "absent").answer(question, true), { code: "not_found" });
  const codes = await Promise.all([false, true].map((value) => found.answer(question.id, value).catch(({ code }) => code)));
  assert.deepEqual(await result, { answer: !codes[1], state: { euros: 40 }, attempt: 1 });
  assert.deepEqual([codes.sort(), waiting?.aborted, await job.question()], [["question_closed", undefined], true, undefined]);
});

test("the worker checks an answer that its caller has not", async () => {
  const { caller, skill } = await served(approve);
  const { answerData } = questions;
  questions.answerData = () => Buffer.from('"no"');
  const calling = caller.call(skill, 1, { onQuestion: () => true }).finally(() => (questions.answerData = answerData));
  await assert.rejects(calling, { code: "invalid_request", message: /answer does not fit/ });
});

test("parked calls hold no slot, and outlast their killed worker with their parts and states", async () => {
  const { child, prints } = replica(`import { Ask } from "posthouse";
    await agent.skill(skill, async function* (call) {
      yield "before";
      await call.save(Buffer.alloc(call.input === 0 ? 16 << 20 : call.input));
      throw new Ask("More?");
    }, { concurrency: 1 }).start();
    console.log("ready");`);
  await prints(/ready/);
  const caller = await open("caller");
  const jobs = await Promise.all([0, 1, 2].map((size) => caller.submit(own("skill"), size)));
  await Promise.all(jobs.map((job) => job.question()));
  child.kill("SIGKILL");
  await served(({ state, answer }) => [/** @type {Buffer} */ (state).length, answer].values());
  const results = await Promise.all(jobs.map((job) => job.result({ onQuestion: () => "yes" })));
  assert.deepEqual(results, [16 << 20, 1, 2].map((size) => ["before", size, "yes"]));
});

test("a mistake in a question or a state is the handler's error", async () => {
  assert.throws(() => new Ask("a".repeat(1 << 20)), RangeError);
  assert.throws(() => new Ask("a", { schema: { type: "bool" } }), TypeError);
  const { caller, skill } = await served(({ input, save }) => {
    return input ? save(Buffer.alloc(17 << 20)) : Promise.reject(new Ask("a", { state: new Set() }));
  });
  await assert.rejects(caller.call(skill, true), { type: "RangeError" });
  await assert.rejects(caller.call(skill, false, { onQuestion: () => 1 }), { type: "TypeError" });
});

test("a save fails once the call is cancelled, and a wait for a question ends", async () => {
  const begun = gate();
  let code = "";
  const { caller, skill } = await served(async ({ signal, save }) => {
    begun.open();
    await once(signal, "abort");
    await save(1).catch((error) => (code = error.code));
  });
  const job = await caller.submit(skill);
  const waiting = job.question();
  await begun.opened;
  await assert.rejects(job.question({ waitMs: 300 }), { code: "timeout" });
  await job.cancel();
  assert.equal(await waiting, undefined);
  await until(() => code === "lease_lost");
});

test("events resume from a cursor, and restart when its part was dropped", async () => {
  const read = gate();
  const { caller, skill } = await served(async function* ({ state, answer, save }) {
    if (answer) return yield* [Buffer.alloc(5 << 20)];
    if (state) throw new Ask("Go on?");
    yield "saved";
    await save("half");
    yield "dropped";
    await read.opened;
    throw new Retry();
  });
  const job = await caller.submit(skill);
  let after = "";
  /** @param {string} [last] */
  const readUpTo = async (last) => {
    const seen = [];
    for await (const event of caller.handle(skill, job.key).events({ after })) {
      if (event.type === "part") after = event.cursor;
      seen.push(event.type === "part" ? event.value : event.type);
      if (seen.at(-1) === last) break;
    }
    return seen;
  };
  assert.deepEqual([await readUpTo("saved"), await readUpTo("dropped")], [["saved"], ["dropped"]]);
  read.open();
  const question = (await job.question()) ?? assert.fail();
  assert.deepEqual(await readUpTo("question"), ["restart", "saved", "question"]);
  await job.answer(question, true);
  assert.deepEqual((await readUpTo()).map((part) => Object(part).length), [5 << 20]);
  assert.deepEqual(await readUpTo(), []);
  await assert.rejects(job.events({ after: "typo" }).next(), { code: "bad_request" });
});

test("a timeout beyond the maximum is shortened with a warning, unless it is Infinity", async () => {
  const { caller, skill } = await served(() => 1);
  const other = await open("other");
  await other.call(skill, 1, { timeoutMs: Infinity });
  await caller.call(skill, 1, { timeoutMs: 2 ** 31 + 1e6 });
  const warned = () => logged.filter(({ text }) => text.includes(`${skill} is shortened`)).map(({ agent }) => agent);
  await until(() => warned().includes(caller.name));
  assert.deepEqual(warned(), [caller.name]);
});

test("a question may follow half a payload", async () => {
  const Event = { Piece: 1, Restart: 3, Question: 14 };
  const Form = { Text: 2, Continued: 0x80 };
  const half = { code: Event.Piece, form: Form.Text | Form.Continued, fields: "", data: Buffer.from("half ") };
  const rest = { ...half, form: Form.Text, isLast: true, data: Buffer.from("rest") };
  for (const between of [[Event.Question], [Event.Question, Event.Restart]]) {
    const frames = [half, ...between.map((code) => ({ code })), rest];
    const reader = new (internal("payload").PayloadReader)({ next: async () => frames.shift() });
    const seen = [];
    for await (const event of reader.events()) seen.push(event.code ?? event.value);
    assert.deepEqual(seen, [...between, between.length > 1 ? "rest" : "half rest"]);
  }
});
