// One instance of the module: its imports and its turns.

import { createCipheriv, createDecipheriv, createHmac, randomFillSync } from "node:crypto";
import { codeOf, describe } from "../errors";
import { jsonBytes, NO_BYTES, Records } from "./records";

const INTERFACE_VERSION = 1;
const INPUT_HEAD_BYTES = 48;
const OUTPUT_HEAD_BYTES = 12;
/** The input buffer grows in these steps. */
const INPUT_STEP_BYTES = 256 << 10;
const KEY_BYTES = 16;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

interface Exports {
  memory: WebAssembly.Memory;
  version(): number;
  input(capacity: number): number;
  turn(count: number): number;
}

/** The services that only an instance with agents requires. */
export interface Services {
  /** Throws an error with a POSIX `code`. */
  ask(question: any, data: Buffer): Uint8Array;
  withdraw(lease: number): boolean;
}

export class Instance {
  /** When the next turn is due, by `performance.now`. */
  nextTimer = Infinity;
  private readonly exports: Exports;
  /** A view of the memory, which becomes empty when the memory grows. */
  private view = NO_BYTES;
  private input = { address: 0, capacity: 0 };
  private answer: Uint8Array = NO_BYTES;
  private lastWords = "";

  constructor(
    module: WebAssembly.Module,
    private readonly services?: Services,
  ) {
    const host = {
      ask: this.ask.bind(this),
      answer: (out: number) => this.memory.set(this.answer, out),
      withdraw: (lease: number) => Number(services!.withdraw(lease)),
      hmac: this.hmac.bind(this),
      gcm: this.gcm.bind(this),
      print: (text: number, count: number) => (this.lastWords += this.bytes(text, count).toString()),
    };
    this.exports = new WebAssembly.Instance(module, { host }).exports as unknown as Exports;
    if (this.exports.version?.() !== INTERFACE_VERSION) throw new Error("the module belongs to another release");
  }

  /** Returns the output's records, which last until the next turn. After an error, the instance must not be used again. */
  turn(records: Records): Buffer {
    try {
      const output = this.exports.turn(this.writeInput(records));
      this.nextTimer = this.memory.readDoubleLE(output + 4);
      return this.bytes(output + OUTPUT_HEAD_BYTES, this.memory.readUInt32LE(output));
    } catch (cause) {
      throw new Error(`${describe(cause)} ${this.lastWords}`.trim(), { cause });
    }
  }

  private get memory(): Buffer {
    if (this.view.length === 0) this.view = Buffer.from(this.exports.memory.buffer);
    return this.view;
  }

  private bytes(address: number, count: number): Buffer {
    return this.memory.subarray(address, address + count);
  }

  private writeInput(records: Records): number {
    const count = INPUT_HEAD_BYTES + records.byteCount;
    if (count > this.input.capacity) {
      const capacity = Math.ceil(count / INPUT_STEP_BYTES) * INPUT_STEP_BYTES;
      this.input = { address: this.exports.input(capacity), capacity };
    }
    const input = this.bytes(this.input.address, count);
    input.writeDoubleLE(performance.now(), 0);
    input.writeDoubleLE(Date.now(), 8);
    randomFillSync(input, 16, 32);
    records.moveTo(input, INPUT_HEAD_BYTES);
    return count;
  }

  private ask(json: number, jsonCount: number, data: number, dataCount: number): number {
    try {
      this.answer = this.services!.ask(JSON.parse(this.bytes(json, jsonCount).toString()), this.bytes(data, dataCount));
      return this.answer.length;
    } catch (error) {
      // The module names the file itself: "ENOENT: no such file or directory, open 'x'" becomes the middle part.
      // Deno puts the number and the path behind the text.
      const text = (error as Error).message.replace(/^E[A-Z]+: ([^,]+),.*/s, "$1").replace(/ \(os error \d+\).*/s, "");
      this.answer = jsonBytes({ code: String(codeOf(error) ?? "EIO"), text });
      return -this.answer.length;
    }
  }

  private hmac(key: number, keyCount: number, head: number, headCount: number, data: number, count: number, out: number): void {
    const mac = createHmac("sha256", this.bytes(key, keyCount));
    this.memory.set(mac.update(this.bytes(head, headCount)).update(this.bytes(data, count)).digest(), out);
  }

  private gcm(seals: number, key: number, nonce: number, head: number, headCount: number, data: number, count: number): number {
    const create = seals ? createCipheriv : createDecipheriv;
    const cipher = create("aes-128-gcm", this.bytes(key, KEY_BYTES), this.bytes(nonce, NONCE_BYTES));
    const tag = this.bytes(data + count, TAG_BYTES);
    if (!seals) cipher.setAuthTag(tag);
    cipher.setAAD(this.bytes(head, headCount));
    const result = cipher.update(this.bytes(data, count));
    try {
      this.memory.set(cipher.final(), data + result.length);
    } catch {
      return 0;
    }
    this.memory.set(result, data);
    if (seals) tag.set(cipher.getAuthTag());
    return 1;
  }
}
