import assert from "node:assert/strict";
import { logged, open, own, served, stalled, test, until } from "./kit.mjs";

const { TEST_TLS_URL, TEST_AUTHORITY } = process.env;
const PRICES = { type: "array", items: { type: "number" } };
const ORDER = { type: "object", required: ["prices"], properties: { prices: PRICES } };

test("a skill is found over TLS by a word, described, and called as it was found", async () => {
  const tls = { url: TEST_TLS_URL, authority: TEST_AUTHORITY };
  const worker = await open("worker", tls);
  const caller = await open("caller", tls);
  const skill = own("total");
  const record = { description: "Sums invoices.", version: "2", tags: { team: "büro" }, inputSchema: ORDER, outputSchema: true };
  await worker.skill(skill, () => 3, { ...record, examples: ["two marmots", { prices: [1] }] }).start();
  await until(async () => (await caller.search("MARMOT")).skills[0]?.workers === 1);
  const { skills: [found], nextPageToken } = await caller.search("invoice", { tags: record.tags, tenant: "acme" });
  const expected = { name: `acme/${skill}`, tenant: "acme", skill, hasSchema: true, examples: ["two marmots", '{"prices":[1]}'] };
  assert.deepEqual(found, { ...found, ...expected, isVerified: false, inputSchema: undefined });
  assert.equal(nextPageToken, undefined);
  assert.deepEqual((await caller.search("invoice", { tags: { team: "other" } })).skills, []);
  await caller.trustSkill(skill, worker.fingerprints.get(found.name) ?? "");
  const described = await caller.describe(found);
  assert.deepEqual(described, { ...described, ...expected, ...record, isVerified: true });
  assert.equal(await caller.call(found, { prices: [] }), 3);
  assert.equal((await caller.stream(found, { prices: [] }).next()).value, 3);
  const job = await caller.submit(JSON.parse(JSON.stringify(found)), { prices: [] });
  assert.equal(await caller.handle(found, job.key).result(), 3);
  assert.equal((await caller.discover(skill))[0].skills[0].tags["posthouse.queue"], found.name);
  await assert.rejects(caller.submit({ ...found, kind: "agent" }), /agent of the registry/);
});

test("results come in pages, and an unlisted skill is only called", async () => {
  const agent = await open("worker");
  const [hidden, ...names] = ["a", "b", "c", "d"].map((letter) => `${own("page")}-${letter}`);
  for (const name of names) agent.skill(name, () => name);
  await agent.skill(hidden, () => "hidden", { listed: false, inputSchema: PRICES }).start();
  const pattern = `${own("page")}-*`;
  await until(async () => (await agent.search("", { pattern })).skills.length === 3);
  const first = await agent.search("", { pattern, limit: 2 });
  const second = await agent.search("", { pattern, limit: 2, pageToken: first.nextPageToken });
  assert.deepEqual([...first.skills, ...second.skills].map(({ skill }) => skill), names);
  assert.equal(second.nextPageToken, undefined);
  assert.equal(await agent.call(hidden, []), "hidden");
  await assert.rejects(agent.call(hidden, 1), { code: "invalid_request" });
  await assert.rejects(agent.describe(hidden), { code: "not_found" });
  assert.deepEqual(await agent.discover(hidden), []);
  const both = await agent.search("", { pattern: names[0], includeRegistry: true });
  assert.deepEqual(both.skills.map(({ kind }) => kind), ["skill"]);
  await stalled(() => assert.rejects(agent.search("", { timeoutMs: 50 }), { code: "timeout" }));
});

test("a request that does not fit names its field, runs no handler, and leaves its key free", async () => {
  let runs = 0;
  const { caller, skill } = await served(() => ++runs, { inputSchema: ORDER, concurrency: 1, retry: { on: () => true } });
  const refusal = { code: "invalid_request", message: /prices\[1\] must be a number/, data: { path: "prices[1]" } };
  await assert.rejects(caller.call(skill, { prices: [1, "2"] }, { key: "order" }), refusal);
  for (const request of [undefined, '{"prices":[]}', Buffer.from('{"prices":[]}'), [{ prices: [] }].values(), [].values()]) {
    await assert.rejects(caller.call(skill, request), { code: "invalid_request", data: { path: "" } });
  }
  assert.equal(await caller.call(skill, { prices: [1, 2] }, { key: "order" }), 1);
});

test("the refusal of a nested call is the handler's error", async () => {
  const { worker, caller, skill } = await served(() => 1, { inputSchema: false });
  await worker.skill(own("outer"), () => worker.call(skill)).start();
  await assert.rejects(caller.call(own("outer")), { code: "call_failed", message: /is not allowed/ });
});

test("a request in parts is checked as the handler gets it", async () => {
  const inputSchema = `\ufeff${JSON.stringify({ anyOf: [PRICES, { type: "string", maxLength: 3 }] })}\r\n`;
  const { worker, caller, skill } = await served(({ input }) => input, { inputSchema });
  assert.deepEqual(await caller.call(skill, [1, 2].values()), [1, 2]);
  assert.equal(await caller.call(skill, ["a", '"\n'].values()), 'a"\n');
  await assert.rejects(caller.call(skill, [1, "b"].values()), { data: { path: "[1]" } });
  await assert.rejects(caller.call(skill, ["ab", "cd"].values()), /at most 3 characters/);
  await worker.skill(own("parts"), (call) => call.parts(), { inputSchema, streamInput: true }).start();
  assert.deepEqual(await caller.call(own("parts"), ["ab", "cd"].values()), ["ab", "cd"]);
  await assert.rejects(caller.call(own("parts"), ["ab", 1].values()), { code: "invalid_request" });
});

test("a schema or an example that cannot be used is refused at once", async () => {
  const agent = await open("worker");
  /** @type {[any, RegExp][]} */
  const cases = [
    [{ inputSchema: { properties: { a: { type: "int" } } } }, /#\/properties\/a\/type must be/],
    [{ inputSchema: { $ref: "order.json" } }, /never fetched/],
    [{ inputSchema: new (class ZodObject {})() }, /not plain JSON/],
    [{ inputSchema: { parse() {} } }, /parse is not plain JSON/],
    [{ inputSchema: "" }, /inputSchema must be a JSON Schema/],
    [{ outputSchema: null }, /outputSchema must be a JSON Schema/],
    [{ examples: "one" }, /must be an array/],
    [{ examples: [Buffer.from("one")] }, /not bytes/],
  ];
  for (const [options, message] of cases) {
    assert.throws(() => agent.skill("bad", () => 1, options), { name: "TypeError", message });
  }
  await assert.rejects(agent.skill(own("long"), () => 1, { examples: ["a".repeat(3000)] }).start(), { code: "too_large" });
});

test("a description and tags beyond the limits are cut with a warning", async () => {
  const record = { description: `a${"🙂".repeat(3000)}`, tags: { a: "b", long: "c".repeat(257) } };
  const { caller, skill } = await served(() => 1, record);
  await until(async () => (await caller.search("", { pattern: skill })).skills.length === 1);
  const { description, tags } = await caller.describe(skill);
  assert.deepEqual([description, tags], [`a${"🙂".repeat(2047)}`, { a: "b" }]);
  assert.equal(logged.filter(({ text }) => text.includes(`${skill} exceeds a limit`)).length, 2);
});
