// Answers the module's questions.

import * as fs from "node:fs";
import { basename, dirname, isAbsolute, join, sep } from "node:path";
import { codeOf } from "../errors";
import { syncDirectory } from "../folders";
import { isWindows } from "../runtime";
import { tryLock } from "./lock";
import { NO_BYTES } from "./records";
import { checkCas } from "./trust";

/** Each `op` has some of the fields. */
interface Question {
  op: string;
  path: string;
  to: string;
  file: number;
  offset: number;
  count: number;
  limit: number;
  size: number;
}

function failure(code: string, text: string): Error {
  return Object.assign(new Error(text), { code });
}

/** A pipe has no offset. */
function read(descriptor: number, count: number, offset?: number): Buffer {
  const bytes = Buffer.allocUnsafe(count);
  let filled = 0;
  while (filled < count) {
    const got = fs.readSync(descriptor, bytes, filled, count - filled, offset === undefined ? null : offset + filled);
    if (got === 0) break;
    filled += got;
  }
  return bytes.subarray(0, filled);
}

function readFile(path: string, limit: number): Buffer {
  const descriptor = fs.openSync(path, fs.constants.O_RDONLY);
  try {
    return read(descriptor, limit);
  } finally {
    fs.closeSync(descriptor);
  }
}

function write(descriptor: number, data: Buffer, offset: number): void {
  for (let done = 0; done < data.length; ) done += fs.writeSync(descriptor, data, done, data.length - done, offset + done);
}

function realPath(path: string): string {
  // On Windows, only the system's function accepts the prefix of long paths.
  const follow = path.startsWith("\\\\?\\") ? fs.realpathSync.native : fs.realpathSync;
  try {
    return follow(path);
  } catch (error) {
    if (codeOf(error) !== "ENOENT") throw error;
    return join(follow(dirname(path)), basename(path));
  }
}

function stamp(path: string): string {
  const status = fs.statSync(path);
  if (!status.isFile()) throw failure("EINVAL", "not a regular file");
  return `${status.ino} ${status.size} ${status.mtimeMs} ${status.ctimeMs}`;
}

function makePrivate(path: string): void {
  const { mode, uid, gid } = fs.statSync(path);
  if (isWindows || (mode & 0o077) === 0) return;
  const groups = [process.getegid(), ...(process.getgroups?.() ?? [])];
  if (mode & 0o007 || !groups.includes(gid)) throw failure("EPERM", "other users have access");
  try {
    if (uid === process.geteuid()) fs.chmodSync(path, mode & 0o700);
  } catch {
    // The volume may be read-only.
  }
}

export class Files {
  /** By the numbers that the module knows. An agent has a lock and the files of one database. */
  private readonly files = new Map<number, { descriptor?: number; lockedPath?: string; close(): void }>();
  private lastNumber = 0;

  ask(question: Question, data: Buffer): Uint8Array {
    const paths = { path: question.path?.replaceAll("/", sep), to: question.to?.replaceAll("/", sep) };
    const answer = this.run({ ...question, ...paths }, data);
    if (typeof answer === "number") return Buffer.from(String(answer));
    return answer instanceof Uint8Array ? answer : NO_BYTES;
  }

  closeAll(): void {
    for (const number of this.files.keys()) {
      try {
        this.close(number);
      } catch {
        // The system frees the descriptor in any case, and the other files must be closed too.
      }
    }
  }

  private run({ op, path, to, file, offset, count, limit, size }: Question, data: Buffer): Buffer | number | void {
    switch (op) {
      case "read_file":
        return readFile(path, limit);
      case "exists":
        return void fs.statSync(path);
      case "absolute_path":
        return Buffer.from(isAbsolute(path) ? path : process.cwd() + sep + path);
      case "file_stamp":
        return Buffer.from(stamp(path));
      case "real_path":
        return Buffer.from(realPath(path));
      case "make_private":
        return makePrivate(path);
      case "check_ca":
        return checkCas(data.toString());
      case "make_directory":
        return void fs.mkdirSync(path, { recursive: true, mode: 0o700 });
      case "lock":
        return this.lock(realPath(path));
      case "open":
        return this.open(path);
      case "read":
        return read(this.descriptor(file), count, offset);
      case "write":
        return write(this.descriptor(file), data, offset);
      case "size":
        return fs.fstatSync(this.descriptor(file)).size;
      case "truncate":
        return fs.ftruncateSync(this.descriptor(file), size);
      case "sync":
        return fs.fsyncSync(this.descriptor(file));
      case "close":
        return this.close(file);
      case "sync_directory":
        return syncDirectory(path);
      case "rename":
        return fs.renameSync(path, to);
      case "remove":
        return fs.unlinkSync(path);
      default:
        throw failure("ENOSYS", `the host does not know the question ${op}`);
    }
  }

  private descriptor(number: number): number {
    const descriptor = this.files.get(number)?.descriptor;
    if (descriptor === undefined) throw failure("EBADF", "the file is not open");
    return descriptor;
  }

  private open(path: string): number {
    const descriptor = fs.openSync(path, fs.constants.O_RDWR | fs.constants.O_CREAT, 0o600);
    this.files.set(++this.lastNumber, { descriptor, close: () => fs.closeSync(descriptor) });
    return this.lastNumber;
  }

  private lock(path: string): number {
    const isOurs = [...this.files.values()].some(({ lockedPath }) => lockedPath === path);
    if (isOurs) throw failure("EDEADLK", "this process has the lock");
    const close = tryLock(path);
    if (!close) throw failure("EWOULDBLOCK", "another process has the lock");
    this.files.set(++this.lastNumber, { lockedPath: path, close });
    return this.lastNumber;
  }

  private close(number: number): void {
    const file = this.files.get(number);
    this.files.delete(number);
    file?.close();
  }
}
