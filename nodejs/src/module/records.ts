// The records of a turn. docs/specification/module-interface.md is the contract that this folder implements.

export enum Input {
  Process = 1,
  Call,
  Cancel,
  Frames,
  Taken,
  Claim,
  Health,
  CompileSchema,
  CheckSchema,
  ReleaseSchema,
  Connected,
  Secured,
  Received,
  Closed,
  Begun,
}

export enum Output {
  Answer = 1,
  Events,
  Reply,
  Stderr,
  Dial,
  Secure,
  Write,
  Close,
}

const HEAD_BYTES = 9;
const FRAME_HEAD_BYTES = 19;
/** Up to this size, copying a message costs less than transferring it. */
const COPIED_BYTES = 16 << 10;
export const NO_BYTES = Buffer.alloc(0);

export function jsonBytes(value: unknown): Buffer {
  return Buffer.from(JSON.stringify(value));
}

export function leaseBytes(leases: readonly number[]): Uint8Array {
  const bytes = Buffer.allocUnsafe(8 * leases.length);
  leases.forEach((lease, index) => {
    bytes.writeUInt32LE(lease >>> 0, 8 * index);
    bytes.writeInt32LE(Math.floor(lease / 2 ** 32), 8 * index + 4);
  });
  return bytes;
}

/** A body is a view of `records`. */
export function readRecords(records: Buffer, visit: (kind: number, id: number, body: Buffer) => void): void {
  for (let at = 0; at < records.length; ) {
    const end = at + HEAD_BYTES + records.readUInt32LE(at + 5);
    visit(records[at], records.readUInt32LE(at + 1), records.subarray(at + HEAD_BYTES, end));
    at = end;
  }
}

/** Passes on where the fields begin, for each of a port's frames that has this code. */
export function visitEvents(frames: Buffer, code: number, visit: (fields: number) => void): void {
  for (let at = 0; at < frames.length; at += FRAME_HEAD_BYTES + frames.readUInt32LE(at + 8) + frames.readUInt32LE(at + 12)) {
    if (frames[at + 16] === code) visit(at + FRAME_HEAD_BYTES);
  }
}

/** Gathers records, and copies each body once, to where the records go. A body must not change until then. */
export class Records {
  byteCount = 0;
  private entries: { kind: number; id: number; body: Uint8Array }[] = [];

  add(kind: Input | Output, id: number, body: Uint8Array = NO_BYTES): this {
    this.entries.push({ kind, id, body });
    this.byteCount += HEAD_BYTES + body.length;
    return this;
  }

  prepend(kind: Input, id: number, body: Uint8Array): void {
    this.entries.unshift({ kind, id, body });
    this.byteCount += HEAD_BYTES + body.length;
  }

  moveTo(target: Buffer, start: number): void {
    let at = start;
    for (const { kind, id, body } of this.entries) {
      target[at] = kind;
      target.writeUInt32LE(id, at + 1);
      target.writeUInt32LE(body.length, at + 5);
      target.set(body, at + HEAD_BYTES);
      at += HEAD_BYTES + body.length;
    }
    this.entries = [];
    this.byteCount = 0;
  }

  /** Moves the records to another thread, in one message. */
  post(port: { postMessage(message: ArrayBuffer, transfer?: ArrayBuffer[]): void }): void {
    if (this.byteCount === 0) return;
    const message = new ArrayBuffer(this.byteCount);
    this.moveTo(Buffer.from(message), 0);
    port.postMessage(message, message.byteLength > COPIED_BYTES ? [message] : undefined);
  }
}
