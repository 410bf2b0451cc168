// The lock of an agent's directory. Node.js has no `flock`, so each system has its own way to a lock that the kernel holds:
// only such a lock ends with a killed process, and excludes the native library and other containers.

import { spawnSync } from "node:child_process";
import { closeSync, constants, openSync } from "node:fs";
import { codeOf } from "../errors";
import { deno, isWindows } from "../runtime";

/** With this flag, `open` takes the lock of `flock` on macOS and the BSDs. */
const O_EXLOCK = 0x20;
/** With this flag, libuv opens a file of Windows without sharing it. */
const UV_FS_O_EXLOCK = 0x10000000;
const PROGRAM_MS = 30_000;
/** On Windows, a virus scanner that reads the file looks like a lock for a moment. */
const BUSY_RETRIES = 5;
const BUSY_MS = 20;

type Unlock = () => void;

function unsupported(cause: string): Error {
  return Object.assign(new Error(`${cause}; an agent with a credential needs no directory`), { code: "ENOLCK" });
}

function lockInDeno(path: string): Unlock | undefined {
  const file = deno!.openSync(path, { read: true, write: true, create: true, mode: 0o600 });
  let isLocked = false;
  try {
    if (!file.tryLockSync) throw unsupported("this version of Deno has no tryLockSync, so upgrade it");
    isLocked = file.tryLockSync(true);
  } finally {
    if (!isLocked) file.close();
  }
  return isLocked ? () => file.close() : undefined;
}

function lockByFlags(path: string, flags: number): Unlock {
  const open = (): number => openSync(path, constants.O_RDWR | constants.O_CREAT | flags, 0o600);
  const file = open();
  // A runtime may drop the flag without an error, as Bun does on Windows. A second opening tells.
  try {
    closeSync(open());
  } catch {
    return () => closeSync(file);
  }
  closeSync(file);
  throw unsupported("this runtime cannot lock a file here");
}

/** The lock belongs to the open file, which the program inherits, so it outlasts the program. */
function lockByProgram(path: string): Unlock | undefined {
  const file = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600);
  let isLocked = false;
  try {
    const env = { PATH: ["/usr/bin", "/bin", process.env.PATH].filter(Boolean).join(":") };
    const options = { stdio: [file, "ignore", "pipe"], env, encoding: "utf8", timeout: PROGRAM_MS };
    const { status, stderr, error } = spawnSync("flock", ["-n", "0"], options);
    if (codeOf(error) === "ENOENT") throw unsupported("the program flock is missing, so install util-linux or BusyBox");
    isLocked = status === 0;
    // BusyBox has the status 1 for every failure, but is silent only about a conflict.
    if (!isLocked && (status !== 1 || stderr)) throw unsupported(`the program flock has failed: ${error ?? stderr.trim()}`);
  } finally {
    if (!isLocked) closeSync(file);
  }
  return isLocked ? () => closeSync(file) : undefined;
}

/** Creates the file and locks it. Returns undefined if the lock is held already. */
export function tryLock(path: string, retries = BUSY_RETRIES): Unlock | undefined {
  try {
    if (deno) return lockInDeno(path);
    if (isWindows) return lockByFlags(path, UV_FS_O_EXLOCK);
    if (/darwin|bsd/.test(process.platform)) return lockByFlags(path, O_EXLOCK | constants.O_NONBLOCK);
    return lockByProgram(path);
  } catch (error) {
    if (codeOf(error) !== (isWindows ? "EBUSY" : "EAGAIN")) throw error;
    if (!isWindows || retries === 0) return undefined;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BUSY_MS);
    return tryLock(path, retries - 1);
  }
}
