// The module's memory budget. The test needs gigabytes, so only `make test-all` runs it.
import assert from "node:assert/strict";
import { open, served, test } from "./kit.mjs";

test("requests beyond the module's memory are refused, and other agents go on", async () => {
  const { skill } = await served(() => "alive");
  const flood = await open("flood", { url: "http://127.0.0.1:1" });
  const request = new Uint8Array(3 << 20);
  const calls = Array.from({ length: 750 }, () => flood.call("acme/far", request).catch((error) => error.code));
  assert.equal(await calls[749], "overloaded");
  await flood.close({ graceMs: 0 });
  assert.equal(await (await open("caller")).call(skill), "alive");
});
