import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { logged, open, own, program, served, stalled, test, until } from "./kit.mjs";

const { POSTHOUSE_URL = "", POSTHOUSE_API_KEY = "", TEST_TLS_URL = "", TEST_TLS_RELAY = "", TEST_AUTHORITY = "" } = process.env;

test("variables name the relay, the CA and the registration, and the older names still count", async () => {
  const { caller, skill } = await served(() => 1);
  const text = `const agent = await Agent.open("${own("far")}");
    await agent.call("${skill}");
    console.log((await agent.connectionState()).address);`;
  const tls = { POSTHOUSE_AUTHORITY: TEST_AUTHORITY, POSTHOUSE_NEAREST: "False", POSTHOUSE_AGENT_QUIC: "0" };
  const older = { POSTHOUSE_URL: "", POSTHOUSE_API_KEY: "", SKYTALE_API_URL: POSTHOUSE_URL, SKYTALE_API_KEY: POSTHOUSE_API_KEY };
  assert.equal(await program(text, { ...tls, POSTHOUSE_RELAY: TEST_TLS_RELAY }), `0 ${TEST_TLS_RELAY}`);
  assert.equal(await program(text, { ...tls, ...older, SKYTALE_RELAY: TEST_TLS_RELAY }), `0 ${TEST_TLS_RELAY}`);
  assert.match(await program(text, { SKYTALE_RELAY: TEST_TLS_RELAY, SKYTALE_API_KEY: "wrong" }), /^0 http:/);

  const lists = `await (await Agent.open("${own("far")}")).skill("${own("listed")}", () => 1).start(); process.exit();`;
  assert.equal(await program(lists, { ...tls, POSTHOUSE_URL: TEST_TLS_URL, POSTHOUSE_REGISTRATION: "open" }), "0");
  assert.equal((await caller.discover(own("listed"))).length, 1);
});

test("errors name the variable, and never an older one", async () => {
  const text = `await (await Agent.open("${own("careless")}")).call("acme/any");`;
  const wrong = [["REGISTRATION", "all"], ["NEAREST", "maybe"], ["CARRIER", "pigeon"]];
  for (const [name, value] of [...wrong, ["API_KEY", ""], ["API_KEY", "sk_live_wrong"]]) {
    const said = await program(text, { [`POSTHOUSE_${name}`]: value });
    assert.match(said, new RegExp(`^1 .*POSTHOUSE_${name}`, "s"));
    assert.doesNotMatch(said, /skytale/i);
  }
});

test("a wrong scheme or CA fails with its remedy, and a silent relay is logged while the agent waits", async () => {
  await assert.rejects(open("plain", { url: TEST_TLS_URL.replace("https", "http") }), /write https:/);
  await assert.rejects(open("secure", { url: POSTHOUSE_URL.replace("http", "https") }), /this port has no TLS/);
  await assert.rejects(open("wary", { url: TEST_TLS_URL }), /POSTHOUSE_AUTHORITY/);
  let opening;
  await stalled(() => {
    opening = open("early");
    return until(() => logged.some(({ agent, text }) => agent === own("early") && /nothing answers.*POSTHOUSE_URL/.test(text)));
  });
  await opening;
});

test("the older variable for the directory does not move an agent away from its keys", async () => {
  const text = `console.log((await Agent.open("${own("settled")}")).fingerprint);`;
  const variables = { SKYTALE_DATA_DIR: own("elsewhere") };
  await program(text, variables);
  assert.ok(existsSync(`${own("elsewhere")}/agent.db`));
  const usual = await program(text);
  assert.match(usual, /^0 /);
  assert.equal(await program(text, variables), usual);
});
