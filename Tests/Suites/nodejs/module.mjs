// The fallback to the module, and the module's thread. The suite includes this file when it runs on the module.
// The package recovers from a trap in the module.
import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { NEEDS, open, own, pair, program, reload, replica, served, test, until } from "./kit.mjs";

test("a package whose library does not load uses the module, and one without its files says why", async () => {
  const copy = own("copy");
  for (const name of ["dist", "package.json"]) {
    cpSync(`../node_modules/posthouse/${name}`, `${copy}/${name}`, { recursive: true });
  }
  cpSync(process.env.POSTHOUSE_AGENT_MODULE, `${copy}/posthouse.wasm`, { dereference: true });
  cpSync("kit.mjs", `${copy}/lib/posthouse.node`);
  const text = `const copy = await import("./${copy}/dist/index.js");
    for (const { open } of [Agent, copy.Agent]) console.log((await open("${own("any")}")).health.backend);`;
  const auto = { POSTHOUSE_BACKEND: "", POSTHOUSE_AGENT_MODULE: "" };
  assert.equal(await program(text, auto), "0 native\nwasm");
  assert.match(await program(text, { POSTHOUSE_BACKEND: "native" }), /^1 .*cannot load its library/s);
  assert.match(await program(text, { POSTHOUSE_BACKEND: "fast" }), /^1 .*POSTHOUSE_BACKEND must be/s);
  rmSync(`${copy}/dist/module/main.js`);
  assert.match(await program(text, auto), /^1 .*cannot load its WebAssembly module.*mark posthouse as external/s);
});

test("a channel moves between the module and the library with its unread messages", async () => {
  const { bob, hers, his } = await pair();
  for (const text of "abc") await hers.send(text);
  assert.equal((await his.receive())?.text, "a");
  his.acknowledge();
  await bob.close();
  const text = `const agent = await Agent.open("${bob.name}");
    const channel = await agent.openChannel("${his.name}");
    await channel.send(agent.health.backend + " has " + (await channel.receive()).text);
    channel.acknowledge();
    await agent.close();`;
  assert.equal(await program(text, { POSTHOUSE_BACKEND: "native" }), "0");
  assert.equal((await hers.receive())?.text, "native has b");
  assert.equal((await (await (await open("bob")).openChannel(his.name)).receive())?.text, "c");
});

test("the library and the module share a directory in turn, and a killed process gives it up", async () => {
  const holder = replica("console.log(agent.fingerprint); await sleep(1e6);");
  await holder.prints(/\n/);
  const text = `console.log((await Agent.open("${own("worker")}")).fingerprint);`;
  const beside = await program(text, { POSTHOUSE_BACKEND: "native" });
  holder.child.kill("SIGKILL");
  const held = (await holder.ended).replace("SIGKILL", "0");
  assert.notEqual(beside, held);
  assert.equal(await program(text, { POSTHOUSE_BACKEND: "native" }), held);
  assert.deepEqual([`0 ${(await open("worker")).fingerprint}`, `0 ${(await open("worker")).fingerprint}`], [held, beside]);
});

test("calls run once although their leases overflow the table of claims", async () => {
  const text = `import { internal } from "./kit.mjs";
    const claims = internal("module/claims");
    const table = claims.makeClaimTable(1);
    claims.makeClaimTable = () => table;
    const agent = await Agent.open("${own("crowded")}");
    let attempts = 0;
    await agent.skill("${own("skill")}", (call) => (attempts += call.attempt)).start();
    await Promise.all(Array.from({ length: 100 }, () => agent.call("${own("skill")}")));
    await agent.close();
    console.log(attempts);`;
  assert.equal(await program(text), "0 100");
});

test("a trap fails the agents of its instance, and the next agent works", async () => {
  const text = `import assert from "node:assert/strict";
    import { logged, until } from "./kit.mjs";
    const skill = "${own("skill")}";
    const huge = "x".repeat(70 << 20);
    const first = await Agent.open("${own("unlucky")}");
    await first.skill(skill, () => 1).start();
    const lost = await first.createChannel("${own("acme/tests/room")}");
    const waits = [first.serve(), first.call("nobody"), lost.receive(), first.search(huge)];
    await Promise.all(waits.map((wait) => assert.rejects(wait, { code: "internal" })));
    assert.match(first.health.reason, /the module has failed/);
    logged.length = 0;
    const second = await Agent.open(first.name);
    assert.equal(second.fingerprint, first.fingerprint);
    await assert.rejects(first.call(skill), { code: "internal" });
    await assert.rejects(first.search(), { code: "internal" });
    const channel = await second.openChannel(lost.name);
    await assert.rejects(lost.send("late"), { code: "internal" });
    await first.close();
    await channel.send("the old channel's close has not reached this one");
    await second.skill(skill, () => 2, { inputSchema: { type: "string" } }).start();
    assert.throws(() => second.skill("other", () => 3, { inputSchema: { title: huge } }), { code: "internal" });
    assert.equal(await second.call(skill, "text"), 2);
    await assert.rejects(second.call(skill, 5), { code: "invalid_request" });
    await until(() => logged.some(({ text }) => /connected/.test(text)));
    await second.close();`;
  // The instance runs out of memory at 64 MiB.
  assert.match(await program(text, {}, ["--wasm-max-mem-pages=1024"]), /^0/);
}, NEEDS.node);

test("the thread ends without agents, and starts again", async () => {
  const threads = () => readdirSync("/proc/self/task").length;
  const { skill } = await served(() => 1);
  const { Agent } = reload();
  const first = await Agent.open(own("passing"));
  const before = threads();
  await first.close();
  await until(() => threads() < before);
  const second = await Agent.open(own("passing"));
  await assert.rejects(first.search(), { code: "closed" });
  assert.equal(await second.call(skill).finally(() => second.close()), 1);
}, NEEDS.threadEnd);
