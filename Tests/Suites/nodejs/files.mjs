// Files and pictures inside values.

import assert from "node:assert/strict";
import { File } from "node:buffer";
import { randomBytes } from "node:crypto";
import { CallFile } from "posthouse";
import { served, test } from "./kit.mjs";

test("a file arrives as one at any depth, and a similar object stays as it is", async () => {
  const { caller, skill } = await served(({ input }) => input);
  const photo = new CallFile(randomBytes(3 << 20).subarray(7), { name: "café.JPG" });
  const note = await CallFile.read("./tsconfig.json");
  assert.deepEqual([photo.isImage, note.name, note.mediaType], [true, "tsconfig.json", "application/json"]);
  const similar = [{ data: "not Base64" }, { more: 1 }, { name: 1 }].map((change) => ({ ...note.toJSON(), ...change }));
  for (const value of [photo, { all: [[note], new CallFile("")], similar }]) {
    assert.deepEqual(await caller.call(skill, value), value);
  }
});

test("a standard File is a whole payload, except where it could lose its place in a group", async () => {
  /** @type {string[]} */
  const seen = [];
  const { caller, skill } = await served(({ input }) => seen.push(`${input.name} ${input.mediaType} ${input.data}`), {
    inputSchema: CallFile.schema,
  });
  await assert.rejects(caller.call(skill, "text"), { code: "invalid_request" });
  const upload = new File(["a"], "first", { type: "image/png" });
  await assert.rejects(caller.call(skill, upload, { group: "g" }), /CallFile.from/);
  for (const file of [upload, new CallFile("%PDF-")]) await caller.call(skill, file);
  assert.deepEqual(seen, ["first image/png a", " application/pdf %PDF-"]);
  await assert.rejects(caller.call(skill, { upload }), /upload must be .* CallFile.from/);
});
