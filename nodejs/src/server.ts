// The skills that an agent serves, and their workers.

import { Skill } from "./attempt";
import type { Calls } from "./calls";
import { check, checkOptions, Rules } from "./input";
import { log } from "./log";
import { checkSkill, SkillNames } from "./names";
import { Port } from "./port";
import { listFields } from "./record";
import { InputSchema, schemaText } from "./schema";
import { Handler, RetryPolicy, SkillHealth, SkillOptions } from "./skill";
import { Condition, Limits } from "./waiting";
import { Worker } from "./worker";

/** The registry refuses an entry with more skills. The catalogue has them all. */
const REGISTRY_SKILLS = 256;
const RETRY: Rules<RetryPolicy> = { on: "filter", initialMs: "period", factor: "factor", maximumMs: "period" };
const SKILL: Rules<SkillOptions> = {
  description: "text",
  tags: "tags",
  version: "text",
  examples: "array",
  inputSchema: "any",
  outputSchema: "any",
  listed: "flag",
  callers: "words",
  requiresVerified: "flag",
  concurrency: "count",
  controlSlots: "count",
  rate: "rate",
  maxRunning: "limit",
  maxWaiting: "limit",
  attempts: "count",
  leaseMs: "time",
  keepMs: "time",
  idleLifeMs: "period",
  streamInput: "flag",
  maxInput: "count",
  retry: "object",
  attemptTimeoutMs: "period",
  onStart: "function",
  onStop: "function",
  onAbort: "function",
};

export class Server {
  readonly fingerprints = new Map<string, string>();
  /** By the names that the program gave. */
  private readonly skills = new Map<string, Omit<Skill, "agentName" | "name">>();
  /** The latest worker of each skill, also after its end, by full names. */
  private readonly workers = new Map<string, Worker>();
  /** For each start that has yet to make its workers, a function that ends it. */
  private readonly pendingStarts = new Set<() => void>();
  private readonly replacement = new Condition();

  constructor(
    private readonly agentName: string,
    private readonly port: Port,
    private readonly names: SkillNames,
    private readonly calls: Calls,
  ) {}

  add(skill: string, handler: Handler, options: SkillOptions): void {
    const name = checkSkill(skill);
    check(handler, "function", "the handler");
    const { retry, inputSchema } = checkOptions(options, SKILL);
    const warn = (problem: string): void => {
      log({ level: "warning", agent: this.agentName, text: `the skill ${name} exceeds a limit of the catalogue: ${problem}` });
    };
    const definition = {
      handler,
      options: { ...options, retry: retry && { ...checkOptions(retry, RETRY) } },
      schema: inputSchema === undefined ? undefined : new InputSchema(schemaText(inputSchema, "inputSchema")),
      record: listFields(options, warn),
    };
    // A skill has two names, with and without its tenant, and the last definition counts.
    this.skills.delete(name);
    this.skills.set(name, definition);
    this.replace({ agentName: this.agentName, name: this.names.known(name) ?? name, ...definition });
  }

  /** Has a new definition take over if the skill is being served. */
  private replace(skill: Skill): void {
    const old = this.workers.get(skill.name);
    if (!old?.isActive) return;
    const worker = new Worker(this.port, this.calls, skill, old);
    this.workers.set(skill.name, worker);
    this.replacement.notify();
    worker.serving.catch((error) => {
      log({ level: "warning", agent: this.agentName, text: `the new definition of ${skill.name} cannot be served`, error });
    });
  }

  /** Waits for something of all workers, also of those that replace others meanwhile. */
  private async awaitAll(wait: (worker: Worker, name: string) => Promise<void>): Promise<void> {
    for (let isDone = false; !isDone; ) {
      const all = Promise.all([...this.workers].map(([name, worker]) => wait(worker, name)));
      isDone = await Promise.race([this.replacement.wait().then(() => false), all.then(() => true)]);
    }
  }

  /** Resolves to false if a stop came between. If it rejects, no skill is served. */
  async start(limits: Limits): Promise<boolean> {
    if (this.skills.size === 0) throw new TypeError("the agent has no skill: add one with agent.skill(name, handler)");
    try {
      if (!(await this.makeWorkers(limits))) return false;
      const serving = this.awaitAll(async (worker, name) => {
        const fingerprint = await worker.serving;
        if (fingerprint) this.fingerprints.set(name, fingerprint);
      });
      await limits.wait(serving);
    } catch (error) {
      await this.abort();
      throw error;
    }
    return [...this.workers.values()].every((worker) => worker.isActive);
  }

  /** Resolves when all workers have stopped, and rejects as soon as one has failed. */
  async ended(): Promise<void> {
    await this.awaitAll((worker) => worker.ended);
  }

  async stop(graceMs: number): Promise<void> {
    this.pendingStarts.forEach((interrupt) => interrupt());
    this.pendingStarts.clear();
    await Promise.all([...this.workers.values()].map((worker) => worker.stop(graceMs)));
  }

  /** Stops the workers without a grace period, except those that have been given one. */
  async abort(): Promise<void> {
    await Promise.all([...this.workers.values()].filter((worker) => worker.isActive).map((worker) => worker.stop(0)));
  }

  /** The skills as the registry lists them. */
  listing(): object[] {
    const listed = [...this.skills].filter(([, { options }]) => options.listed !== false);
    return listed.slice(0, REGISTRY_SKILLS).map(([name, { options }]) => ({
      id: name.split("/").pop(),
      description: options.description,
      tags: { ...options.tags, "posthouse.queue": this.names.known(name) },
    }));
  }

  health(): Record<string, SkillHealth> {
    const reported = new Map(this.port.health().map(({ queue, ...health }) => [queue, health as SkillHealth]));
    const unstarted = this.healthWithoutWorker();
    const entries = [...this.skills.keys()].map((skill) => {
      const name = this.names.known(skill) ?? skill;
      return [skill, this.workers.get(name)?.health(reported.get(name)) ?? unstarted];
    });
    return Object.fromEntries(entries);
  }

  private healthWithoutWorker(): SkillHealth {
    if (this.pendingStarts.size === 0) return { state: "stopped", reason: "the worker has not been started" };
    if (this.names.problem) return { state: "disconnected", reason: this.names.problem };
    return { state: "starting", reason: "the worker is starting" };
  }

  /** A skill's new worker starts after the stop hook of its last one. */
  private async makeWorkers(limits: Limits): Promise<boolean> {
    const skills = [...this.skills];
    const ending = [...this.workers.values()].filter((worker) => !worker.isActive).map((worker) => worker.ended);
    const prepared = Promise.all([...skills.map(([skill]) => this.names.resolve(skill)), Promise.allSettled(ending)]);
    let interrupt!: () => void;
    const interrupted = new Promise<void>((resolve) => (interrupt = resolve));
    this.pendingStarts.add(interrupt);
    try {
      await limits.wait(Promise.race([prepared, interrupted]));
      if (!this.pendingStarts.has(interrupt)) return false;
    } finally {
      this.pendingStarts.delete(interrupt);
    }
    for (const [name, definition] of new Map([...this.skills].map(([skill, latest]) => [this.names.known(skill), latest]))) {
      if (!name || this.workers.get(name)?.isActive) continue;
      this.workers.set(name, new Worker(this.port, this.calls, { agentName: this.agentName, name, ...definition }));
    }
    return true;
  }
}
