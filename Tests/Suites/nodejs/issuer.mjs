// node_package.py runs these at a relay that trusts an issuer. The file `token` has a token for the agent bot.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Agent } from "posthouse";
import { program, reload, served, test } from "./kit.mjs";

test("an agent signs in with a token from a file, a function or the environment", async () => {
  const { skill } = await served((call) => call.caller.name);
  let asked = 0;
  const token = async () => (asked++, readFileSync("token", "utf8"));
  for (const source of [{ tokenFile: "token" }, { token }]) {
    const agent = await Agent.open("bot", { tenant: "acme", ...source });
    assert.equal(await agent.call(skill).finally(() => agent.close()), "bot");
  }
  assert.ok(asked > 0);
  const variables = { POSTHOUSE_API_KEY: "", POSTHOUSE_TENANT: "acme", POSTHOUSE_TOKEN_FILE: "token" };
  assert.equal(await program(`console.log(await (await Agent.open("bot")).call("${skill}"))`, variables), "0 bot");
});

test("a wrong credential is named", async () => {
  const tenant = "acme";
  await assert.rejects(Agent.open("bot", { tokenFile: "token" }), /requires tenant/);
  await assert.rejects(Agent.open("bot", { tenant, tokenFile: "token", apiKey: "k" }), /only one/);
  await assert.rejects(Agent.open("bot", { tenant, tokenFile: readFileSync("token", "utf8") }), /not the token/);
  await assert.rejects(Agent.open("bot", { tenant, tokenFile: "no-such-file" }), /no-such-file/);
  await assert.rejects(Agent.open("bot", { tenant, token: () => Promise.reject(new Error("vault sealed")) }), /vault sealed/);
});

test("each copy of the package signs in with its own function", async () => {
  const agents = [];
  for (let round = 0; round < 12; round++) {
    let asked = 0;
    const token = () => {
      asked += 1;
      return readFileSync("token", "utf8");
    };
    agents.push(await reload().Agent.open("bot", { tenant: "acme", token }));
    assert.ok(asked > 0);
    if (round % 2 === 0) await agents[round].close();
  }
  await Promise.all(agents.map((agent) => agent.close()));
});
