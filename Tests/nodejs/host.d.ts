// What the tests use of Node.js besides nodejs/src/host.d.ts. Its other modules are not checked.
declare module "node:*";
declare module "node:worker_threads" {
  const Worker: any;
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
  kill(pid: number, signal: string): void;
}
