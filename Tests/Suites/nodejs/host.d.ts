// What the tests use of Node.js besides nodejs/src/host.d.ts. Its other modules are not checked.
declare module "node:*";
declare module "node:worker_threads" {
  interface Worker {
    terminate(): Promise<number>;
  }
}
declare module "node:fs" {
  const cpSync: any, createReadStream: any, existsSync: any, rmSync: any, writeFileSync: any;
  function openSync(path: string, flags: string): number;
  function readFileSync(path: string | undefined, encoding: "utf8"): string;
}
declare module "node:child_process" {
  const execFile: any, execFileSync: any, spawn: any;
}
declare module "node:net" {
  const createServer: any;
}
declare module "node:tls" {
  const createServer: any;
}
interface CpuUsage {
  user: number;
  system: number;
}
interface Process {
  argv: string[];
  execPath: string;
  stdin: unknown;
  cpuUsage(since?: CpuUsage): CpuUsage;
  getActiveResourcesInfo(): string[];
}
