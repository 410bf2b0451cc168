// Deno's permissions. The suite includes this file when it runs on the module in Deno.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { served, test } from "./kit.mjs";

test("Deno needs four permissions, and names a missing one", async () => {
  const { skill } = await served(() => "answer");
  writeFileSync("limited.mjs", `import { Agent } from "posthouse";
    const agent = await Agent.open("limited", { dataDir: "limited" });
    console.log(await agent.call("${skill}", 1, { timeoutMs: 5000 }), agent.health.backend);`);
  const flags = ["--allow-env", "--allow-read", "--allow-write=limited", "--allow-net=127.0.0.1"];
  const run = (/** @type {string[]} */ granted) =>
    promisify(execFile)("env", ["POSTHOUSE_BACKEND=", process.execPath, "run", ...granted, "limited.mjs"]);
  assert.equal((await run(flags)).stdout, "answer wasm\n");
  for (const missing of flags) {
    await assert.rejects(run(flags.filter((flag) => flag !== missing)), new RegExp(missing.split("=")[0]));
  }
});
