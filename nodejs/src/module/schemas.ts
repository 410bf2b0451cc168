// Checks schemas in an instance of their own, on the program's thread: a long check must not delay the renewal of leases.

import { PosthouseError } from "../errors";
import { Instance } from "./instance";
import { Input, Output, readRecords, Records } from "./records";

/** The module refuses longer JSON. */
const CHECKED_BYTES = 128 << 20;

export class Schemas {
  /** The schemas in use, from which a new instance is filled after a trap. */
  private readonly texts = new Map<number, Uint8Array>();
  private lastNumber = 0;
  private instance?: Instance;

  constructor(private readonly module: WebAssembly.Module) {}

  compile(text: Uint8Array): number | Buffer {
    const reason = this.run(Input.CompileSchema, ++this.lastNumber, text);
    if (reason) return reason;
    this.texts.set(this.lastNumber, text);
    return this.lastNumber;
  }

  check(schema: number, json: Uint8Array): Buffer | undefined {
    return this.run(Input.CheckSchema, schema, json.subarray(0, CHECKED_BYTES + 1));
  }

  release(schema: number): void {
    this.texts.delete(schema);
    if (this.texts.size === 0) this.instance = undefined;
    if (this.instance) this.run(Input.ReleaseSchema, schema);
  }

  /** Returns the record's reply, unless that is empty. */
  private run(kind: Input, schema: number, body?: Uint8Array): Buffer | undefined {
    const input = new Records();
    if (!this.instance) this.texts.forEach((text, number) => input.add(Input.CompileSchema, number, text));
    let reply: Buffer | undefined;
    try {
      this.instance ??= new Instance(this.module);
      readRecords(this.instance.turn(input.add(kind, schema, body)), (output, _, bytes) => {
        if (output === Output.Reply && bytes.length > 0) reply = Buffer.from(bytes);
      });
    } catch (error) {
      this.instance = undefined;
      throw new PosthouseError(`runtime error: the check of a schema has failed: ${(error as Error).message}`, "internal");
    }
    return reply;
  }
}
