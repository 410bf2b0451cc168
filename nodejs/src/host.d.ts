// The parts of Node.js that the package uses. Debian has no @types/node for a Node.js from elsewhere, and the package's own
// types name nothing of this file.

interface Buffer extends Uint8Array {
  subarray(start?: number, end?: number): Buffer;
  toString(encoding?: "utf8" | "hex" | "base64", start?: number, end?: number): string;
  write(text: string, at: number): number;
  readUInt32LE(at: number): number;
  readInt32LE(at: number): number;
  readDoubleLE(at: number): number;
  writeDoubleLE(value: number, at: number): number;
  writeUInt32LE(value: number, at: number): number;
  writeInt32LE(value: number, at: number): number;
}
declare const Buffer: {
  from(value: string | Uint8Array | ArrayBuffer, encoding?: "hex" | "base64"): Buffer;
  from(value: ArrayBuffer, at: number, count: number): Buffer;
  alloc(size: number, fill?: string): Buffer;
  allocUnsafe(size: number): Buffer;
  byteLength(text: string): number;
  concat(parts: readonly Uint8Array[]): Buffer;
};
interface Process {
  env: Record<string, string | undefined>;
  pid: number;
  platform: string;
  versions: Record<string, string>;
  kill(pid: number, signal: string): void;
  dlopen(module: { exports: object }, path: string, flags: number): void;
  nextTick(work: () => void): void;
  cwd(): string;
  geteuid(): number;
  getegid(): number;
  getgroups?(): number[];
  exit(status: number): never;
  listeners(signal: string): object[];
  prependListener(event: string, listener: (...args: never[]) => void): void;
  removeListener(event: string, listener: (...args: never[]) => void): void;
}
declare const process: Process;
declare const __dirname: string;
declare function require(name: string): any;
declare function setImmediate(work: () => void): void;
interface Emitter {
  on(event: string, listener: (value: any) => unknown): this;
}

declare module "node:async_hooks" {
  class AsyncLocalStorage<Value> {
    getStore(): Value | undefined;
    run<Result>(value: Value, work: () => Result): Result;
  }
}
declare module "node:os" {
  const constants: { dlopen: { RTLD_NOW: number; RTLD_DEEPBIND: number } };
  function homedir(): string;
  function hostname(): string;
}
declare module "node:path" {
  const delimiter: string;
  const sep: string;
  function basename(path: string): string;
  function dirname(path: string): string;
  function isAbsolute(path: string): boolean;
  function join(...parts: string[]): string;
  function resolve(path: string): string;
}
declare module "node:worker_threads" {
  const isMainThread: boolean;
  const parentPort: MessagePort;
  const workerData: unknown;
  function receiveMessageOnPort(port: MessagePort): { message: unknown } | undefined;
  interface MessagePort extends Emitter {
    postMessage(message: unknown, transfer?: ArrayBuffer[]): void;
    close(): void;
  }
  class MessageChannel {
    port1: MessagePort;
    port2: MessagePort;
  }
  interface Worker extends Emitter {}
  class Worker {
    constructor(file: string, options: object);
    postMessage(message: unknown, transfer?: ArrayBuffer[]): void;
    ref(): void;
    unref(): void;
  }
  class BroadcastChannel {
    constructor(name: string);
    onmessage: (message: { data: unknown }) => void;
    postMessage(data: unknown): void;
    unref(): void;
    close(): void;
  }
}
declare module "node:crypto" {
  function randomBytes(count: number): Buffer;
  function randomInt(least: number, limit: number): number;
  function randomFillSync(target: Uint8Array, at: number, count: number): void;
  interface Hash {
    update(data: Uint8Array): Hash;
    digest(): Buffer;
  }
  function createHash(algorithm: string): Hash;
  function createHmac(algorithm: string, key: Uint8Array): Hash;
  interface Cipher {
    setAAD(data: Uint8Array): void;
    setAuthTag(tag: Uint8Array): void;
    getAuthTag(): Buffer;
    update(data: Uint8Array): Buffer;
    final(): Buffer;
  }
  function createCipheriv(algorithm: string, key: Uint8Array, nonce: Uint8Array): Cipher;
  function createDecipheriv(algorithm: string, key: Uint8Array, nonce: Uint8Array): Cipher;
  class X509Certificate {
    constructor(certificate: string | Uint8Array);
    publicKey: object;
    verify(key: object): boolean;
    checkIP(address: string): string | undefined;
  }
}
declare module "node:timers" {
  interface Timeout {
    unref(): void;
  }
  function setTimeout(work: () => void, delayMs: number): Timeout;
  function clearTimeout(timer?: Timeout): void;
}
declare module "node:child_process" {
  function spawnSync(program: string, words: string[], options: object): { status: number | null; stderr: string; error?: Error };
}
declare module "node:dns/promises" {
  function lookup(host: string, options: { all: true }): Promise<{ address: string; family: number }[]>;
}
declare module "node:net" {
  interface Socket extends Emitter {
    writableLength: number;
    setNoDelay(isOn: boolean): void;
    write(bytes: Uint8Array): void;
    end(): void;
    destroy(): void;
  }
  function connect(options: { host: string; port: number }): Socket;
  function isIP(text: string): 0 | 4 | 6;
}
declare module "node:tls" {
  import { Socket } from "node:net";
  interface PeerCertificate {
    raw: Buffer;
  }
  interface TLSSocket extends Socket {
    authorized: boolean;
    authorizationError?: unknown;
    getPeerCertificate(): PeerCertificate | undefined;
  }
  const rootCertificates: readonly string[];
  const getCACertificates: ((kind: "system") => string[]) | undefined;
  function checkServerIdentity(name: string, certificate: PeerCertificate): Error | undefined;
  function connect(options: object): TLSSocket;
  function createSecureContext(options: object): object;
}
declare module "node:fs" {
  const constants: { O_RDONLY: number; O_RDWR: number; O_CREAT: number; O_NONBLOCK: number };
  function openSync(path: string, flags: number, mode?: number): number;
  function readSync(file: number, target: Uint8Array, at: number, count: number, offset: number | null): number;
  function writeSync(file: number, data: Uint8Array, at?: number, count?: number, offset?: number): number;
  function fstatSync(file: number): { size: number };
  function ftruncateSync(file: number, size: number): void;
  function fsyncSync(file: number): void;
  function closeSync(file: number): void;
  function statSync(
    path: string,
  ): Record<"mode" | "uid" | "gid" | "ino" | "size" | "mtimeMs" | "ctimeMs", number> & { isFile(): boolean };
  function chmodSync(path: string, mode: number): void;
  const realpathSync: { (path: string): string; native(path: string): string };
  function readFileSync(path: string): Buffer;
  function readdirSync(path: string): string[];
  function mkdirSync(path: string, options: { recursive: true; mode?: number }): unknown;
  function renameSync(from: string, to: string): void;
  function unlinkSync(path: string): void;
}
declare module "node:fs/promises" {
  function readFile(path: string, encoding: "utf8"): Promise<string>;
  function readFile(path: string): Promise<Buffer>;
  function writeFile(path: string, text: string, options?: { mode: number }): Promise<void>;
  function mkdir(path: string, options?: { recursive: true; mode: number }): Promise<unknown>;
  function open(path: string, flags: string): Promise<{ sync(): Promise<void>; close(): Promise<void> }>;
  function stat(path: string): Promise<{ uid: number }>;
  function link(from: string, to: string): Promise<void>;
  function rename(from: string, to: string): Promise<void>;
  function rmdir(path: string): Promise<void>;
  function rm(path: string, options: { force: true }): Promise<void>;
}
