// The twin of bed_peer.py for Deno and Bun.
import assert from "node:assert/strict";
import { appendFileSync, existsSync } from "node:fs";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { Agent } from "posthouse";

const TEXTS = ["grüß dich 🌍", "large ".repeat(200_000)];
const timeoutMs = 240_000;
const [role, journal, options] = process.argv.slice(2);
const { skill, gate, stop } = JSON.parse(options);

function note(event, fields = {}) {
  appendFileSync(journal, JSON.stringify({ event, time: Date.now() / 1000, ...fields }) + "\n");
}

async function exists(path) {
  while (!existsSync(path)) await setTimeout(100);
}

async function* echo(call) {
  if (call.input === "fail") throw new Error("as requested");
  if (call.input === "hold") {
    note("holding", { call: call.id });
    await exists(gate);
  }
  yield call.input;
  yield "end";
}

async function work(agent) {
  agent.skill(skill, echo, { concurrency: 16 });
  await agent.start();
  note("serving");
  await exists(stop);
}

async function callInEveryWay(agent) {
  for (const text of TEXTS) assert.deepEqual(await agent.call(skill, text, { timeoutMs }), [text, "end"]);
  const parts = [];
  for await (const part of agent.stream(skill, "stream", { timeoutMs })) parts.push(part);
  assert.deepEqual(parts, ["stream", "end"]);
  const job = await agent.submit(skill, "job");
  assert.deepEqual(await job.result({ waitMs: timeoutMs }), ["job", "end"]);
  await assert.rejects(agent.call(skill, "fail", { timeoutMs }), /as requested/);
}

async function ask(agent) {
  await callInEveryWay(agent);
  note("before");
  assert.deepEqual(await agent.call(skill, "hold", { timeoutMs: 3 * timeoutMs }), ["hold", "end"]);
  await callInEveryWay(agent);
  note("after");
}

const agent = await Agent.open();
note("open", { platform: ["deno", "bun"].find((name) => name in process.versions), backend: agent.health.backend });
await (role === "worker" ? work : ask)(agent);
await agent.close();
