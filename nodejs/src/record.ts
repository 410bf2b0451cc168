// A skill's record for the catalogue.

import { encodeList, Form } from "./frames";
import { encode } from "./payload";
import { schemaText } from "./schema";
import { SkillOptions } from "./skill";

// The library refuses a record beyond these limits (RecordLimits.swift). In version 0.2.0 a skill started whatever its
// description and tags were, so those two are made to fit.
const DESCRIPTION_BYTES = 8 << 10;
const TAGS = 32;
const TAG_BYTES = 256;

type Warn = (text: string) => void;

function fitDescription(text: string, warn: Warn): string {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(DESCRIPTION_BYTES));
  if (read !== text.length) warn(`its description is cut to ${DESCRIPTION_BYTES} bytes`);
  return text.slice(0, read);
}

function fitTags(tags: Readonly<Record<string, string>>, warn: Warn): Record<string, string> {
  const all = Object.entries(tags).sort();
  const fitting = all.filter((pair) => pair.every((text) => Buffer.byteLength(text) <= TAG_BYTES)).slice(0, TAGS);
  const omitted = all.length - fitting.length;
  if (omitted > 0) warn(`${omitted} of its tags are left out; the limit is ${TAGS} tags of ${TAG_BYTES} bytes`);
  return Object.fromEntries(fitting);
}

function exampleText(example: unknown): string {
  const [kind, data] = encode(example);
  if (kind === Form.Bytes) throw new TypeError("examples must be text or values of JSON, not bytes");
  return Buffer.from(data).toString();
}

/** Returns the fields of the command LIST. */
export function listFields(options: SkillOptions, warn: Warn): string {
  const inputSchema = schemaText(options.inputSchema, "inputSchema");
  // The relay gets only a keyed hash of an unlisted skill's fields, by which it tells the releases apart.
  if (options.listed === false) return encodeList({ version: options.version, inputSchema, isUnlisted: true });
  return encodeList({
    description: fitDescription(options.description ?? "", warn),
    version: options.version,
    tags: JSON.stringify(fitTags(options.tags ?? {}, warn)),
    examples: JSON.stringify(Array.from(options.examples ?? [], exampleText)),
    inputSchema,
    outputSchema: schemaText(options.outputSchema, "outputSchema"),
  });
}
