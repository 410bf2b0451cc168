// Checks requests against a skill's input schema. The library does the work, as it does for the other languages.

import { describe, InvalidRequest } from "./errors";
import { Form } from "./frames";
import { classOf } from "./input";
import { isInstance, toJson } from "./json";
import { addon } from "./native";
import { PayloadReader } from "./payload";
import { Line } from "./port";

const BYTES = "the value must be JSON or text, not bytes";
const compiled = new FinalizationRegistry<number>((id) => addon.releaseSchema(id));

/** A validator object, such as one of Zod, would otherwise become a schema of unknown keywords, which accepts everything. */
function requirePlain(key: string, value: unknown): void {
  const isObject = Object(value) === value && !Array.isArray(value);
  if (isObject && isInstance(value)) {
    throw new TypeError(`${key || "it"} is not plain JSON; convert a validator first, as with z.toJSONSchema`);
  }
}

/** Returns the JSON text of a schema that a program has given, or an empty text for none. */
export function schemaText(schema: unknown, option: string): string {
  if (schema === undefined) return "";
  try {
    const value = typeof schema === "string" ? JSON.parse(schema.trim()) : schema;
    if (typeof value !== "boolean" && classOf(value) !== "Object") throw new TypeError(`its type is ${classOf(value)}`);
    // Text stays as it is, because parsing rounds large integers.
    return typeof schema === "string" ? schema.trim() : toJson(value, requirePlain);
  } catch (cause) {
    throw new TypeError(`${option} must be a JSON Schema, as an object or as text (${describe(cause)})`, { cause });
  }
}

function asJson(kind: Form, data: Buffer): string {
  if (kind === Form.Text) return JSON.stringify(data.toString());
  if (kind === Form.Json) return data.toString();
  throw new InvalidRequest(BYTES);
}

/** A schema that the library has compiled. */
export class InputSchema {
  private readonly id: number;

  constructor(text: string, name = "inputSchema") {
    const result = addon.compileSchema(Buffer.from(text));
    if (typeof result !== "number") throw new TypeError(`${name} cannot be used: ${result.toString()}`);
    this.id = result;
    compiled.register(this, result);
  }

  /** Throws `InvalidRequest` unless the JSON text fits. */
  check(json: string): void {
    const violation = addon.checkSchema(this.id, Buffer.from(json));
    if (!violation) return;
    const { message, path } = JSON.parse(violation.toString());
    throw new InvalidRequest(message, path);
  }
}

/** Reads a request that must fit a schema. It checks the JSON that was sent: written again, `1e999` would pass as `null`. */
export class CheckedReader extends PayloadReader {
  /** The JSON of the parts so far, while `value` decodes them. */
  private texts?: string[];

  constructor(
    lease: Line,
    mostBytes: number,
    private readonly schema: InputSchema,
  ) {
    super(lease, mostBytes);
  }

  /** Checks the request as one value, whereas `parts` checks each part. */
  override value(joins: boolean): unknown {
    this.texts = [];
    const value = super.value(joins);
    const sent = this.texts.splice(0).join(",");
    if (ArrayBuffer.isView(value)) throw new InvalidRequest(BYTES);
    if (!this.isStreamed) this.schema.check(sent);
    else this.schema.check(typeof value === "string" ? JSON.stringify(value) : `[${sent}]`);
    return value;
  }

  protected override decodePart(kind: Form, data: Buffer): unknown {
    if (this.texts) this.texts.push(asJson(kind, data));
    else this.schema.check(asJson(kind, data));
    return super.decodePart(kind, data);
  }
}
