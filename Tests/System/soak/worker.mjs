// The Node.js worker of the soak, with the handlers of agent.py. NODE_PATH leads to the installed package.
import { randomBytes } from "node:crypto";
import { appendFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

const require = createRequire(import.meta.url);
const { Agent, Ask } = require("posthouse");
const plan = JSON.parse(process.argv[2]);

function record(event, fields) {
  const entry = { at: Number(process.hrtime.bigint()) / 1e9, by: process.env.SOAK_NAME, event, ...fields };
  appendFileSync(process.env.SOAK_HISTORY, `${JSON.stringify(entry)}\n`);
}

function started(skill, { input, id, caller, attempt, state = null, answer = null }) {
  const mark = randomBytes(8).toString("hex");
  record("start", { op: input.op, skill, mark, id, caller: caller.name, verified: caller.isVerified, attempt, state, answer });
  return mark;
}

const agent = await Agent.open();
for (const skill of plan.skills) {
  async function reply(call) {
    const mark = started(skill, call);
    if (skill === "approval" && call.answer === undefined) throw new Ask(mark, { schema: { type: "boolean" }, state: mark });
    await sleep(skill === "job" ? 2000 : 100);
    return mark;
  }

  async function* stream(call) {
    const mark = started(skill, call);
    for (let number = 0; number < plan.parts; number++) {
      yield `${skill === "feed" ? mark : call.input.op} ${number}`;
      await sleep(150);
    }
  }

  const options = { version: "1.0", keepMs: plan.keep * 1000, attempts: skill === "once" ? 1 : 5 };
  agent.skill(skill, ["stream", "feed"].includes(skill) ? stream : reply, options);
}
await agent.start();
record("ready", { backend: agent.health.backend, package: require.resolve("posthouse") });

let known;
setInterval(() => {
  if (agent.credential.fingerprint === known) return;
  known = agent.credential.fingerprint;
  record("credential", { fingerprint: known });
}, 500).unref();
setInterval(globalThis.gc, 30_000).unref();
await agent.serve();
await agent.close();
