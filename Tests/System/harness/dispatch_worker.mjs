// The Node.js twin of dispatch_worker.py. NODE_PATH names the folder that has the package.
import { appendFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";

const { Agent, Retry } = createRequire(import.meta.url)("posthouse");
const { skill, flaw, release: version, ...terms } = JSON.parse(process.argv[4]);

function note(event, fields = {}) {
  const time = Number(process.hrtime.bigint()) / 1e9;
  appendFileSync(process.argv[3], JSON.stringify({ event, time, pid: process.pid, ...fields }) + "\n");
}

// The pause stands for the parsing of a huge request.
const parse = JSON.parse;
JSON.parse = (text, ...rest) => {
  if (text.includes("slow to load")) {
    note("load");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3500);
  }
  return parse(text, ...rest);
};

async function handler(call) {
  const { id, kind, seconds = 0 } = call.input;
  note("start", { id, attempt: call.attempt, tenant: call.caller.tenant });
  if (flaw === "fails") throw new Error("MODEL_API_KEY");
  if (kind === "retries" && call.attempt < 3) throw new Retry(50);
  await setTimeout(flaw === "hangs" ? 600_000 : seconds * (800 + 400 * Math.random()), null, { signal: call.signal });
  return call.attempt;
}

const agent = await Agent.open("worker");
agent.skill(skill, handler, { ...terms, version, inputSchema: { required: [flaw === "stricter" ? "language" : "id"] } });
await agent.start();
note("serving");
await agent.serve({ graceMs: 0 });
await agent.close();
