// The same program as agent.py. Its argument is the folder of the JavaScript package.
const { randomBytes } = require("node:crypto");
const { createInterface } = require("node:readline");
const { Agent } = require(process.argv[2]);

const SKILL = `echo-${process.pid}`;

async function callAll(agent, request, numbers) {
  while (!numbers.next().done) {
    if (!request.equals(await agent.call(SKILL, request))) throw new Error("a result differs from its request");
  }
}

async function main() {
  const agent = await Agent.open();
  agent.skill(SKILL, (call) => call.input, { concurrency: 64 });
  await agent.start();
  await agent.call(SKILL, Buffer.alloc(0));
  console.log(agent.health.backend);
  for await (const line of createInterface({ input: process.stdin })) {
    const [calls, inFlight, size] = line.split(" ").map(Number);
    const request = randomBytes(size);
    const numbers = Array(calls).keys();
    const began = process.cpuUsage();
    await Promise.all(Array.from({ length: inFlight }, () => callAll(agent, request, numbers)));
    const { user, system } = process.cpuUsage(began);
    console.log(String((user + system) / 1e6 / calls));
  }
  await agent.close();
}

main();
