// The behaviour that both back ends share.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { backend, open, own, program, replica, runtime, served, test } from "./kit.mjs";

test("an idle agent lets the program end, and a preload runs once", async () => {
  const { skill } = await served(() => "answer");
  writeFileSync("preload.cjs", `require("node:fs").writeSync(1, "preload ");`);
  const text = `const agent = await Agent.open("${own("idle")}");
    console.log(await agent.call("${skill}"), agent.health.backend);`;
  const said = await program(text, runtime === "node" ? { NODE_OPTIONS: "--require ./preload.cjs" } : {});
  assert.equal(said, `0 ${runtime === "node" ? "preload " : ""}answer ${backend}`);
});

test("an agent with a long name has a directory", async () => {
  const first = await open("n".repeat(140));
  await first.close();
  assert.equal((await open("n".repeat(140))).fingerprint, first.fingerprint);
});

test("a handler that blocks the event loop for two leases runs once, and sees that it is stalled", async () => {
  const worker = replica(`await agent.skill(skill, (call) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
    return [call.attempt, agent.health.skills[skill].state];
  }, { leaseMs: 2000 }).serve();`);
  assert.deepEqual(await (await open("caller")).call(own("skill")), [1, "stalled"]);
  await worker.prints(/event loop/);
});
