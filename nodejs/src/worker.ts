// Serves one skill, from its start hook to its stop hook.

import { MAX_INPUT, runAttempt, Skill } from "./attempt";
import type { Calls } from "./calls";
import { describe } from "./errors";
import { Command, encodeEnd, encodeLimit, encodeServe, encodeSupervise, Event, LeaseEvent, parseServing } from "./frames";
import { limitMilliseconds, milliseconds } from "./input";
import { log } from "./log";
import { Frame, Line, Port } from "./port";
import { SkillHealth, SkillOptions } from "./skill";
import { Condition, settlesWithin } from "./waiting";

/** Time that a handler or a start hook gets to end after its signal has aborted. Nothing can force it to. */
const CLEANUP_MS = 5_000;
const STOP_HOOK_MS = 10_000;
/** The default time that running handlers get when their worker stops. */
export const GRACE_MS = 10_000;

function serveFields({ name, options }: Skill): string {
  return encodeServe({
    queue: name,
    concurrency: options.concurrency ?? 16,
    attempts: options.attempts ?? 5,
    leaseMs: milliseconds(options.leaseMs ?? 10_000),
    keepMs: milliseconds(options.keepMs ?? 86_400_000),
    idleLifeMs: limitMilliseconds(options.idleLifeMs ?? Infinity),
    requiresVerified: options.requiresVerified ?? false,
    callers: options.callers,
  });
}

function superviseFields(options: SkillOptions): string {
  const { retry, requiresVerified, streamInput, maxInput = MAX_INPUT, attemptTimeoutMs = Infinity } = options;
  const { initialMs = 250, factor = 2, maximumMs = Math.max(initialMs, 30_000) } = retry ?? {};
  return encodeSupervise({
    backoffInitialMs: retry ? milliseconds(Math.min(initialMs, maximumMs)) : 0,
    backoffPercent: Math.round(factor * 100),
    backoffMaximumMs: milliseconds(maximumMs),
    attemptTimeoutMs: limitMilliseconds(attemptTimeoutMs),
    // The logger runs in the event loop, so it cannot report that the loop is blocked.
    stallsToStderr: true,
    allowsUnverified: requiresVerified === false,
    checks: `${streamInput ? "parts" : "whole"} ${maxInput}`,
    hasAbortHook: options.onAbort !== undefined,
  });
}

function limitFields(options: SkillOptions): string {
  const { rate, maxRunning, maxWaiting, streamInput, maxInput = MAX_INPUT } = options;
  return encodeLimit({
    rate: rate?.toString(),
    maxRunning,
    maxWaiting,
    maxInput: streamInput ? 0 : maxInput,
    controlSlots: options.controlSlots,
    isLeaseDefault: options.leaseMs === undefined,
  });
}

export class Worker {
  /** The skill's fingerprint; undefined if the worker was stopped first. */
  readonly serving: Promise<string | undefined>;
  /** Settles after the stop hook, and rejects with the cause if the worker has failed. */
  readonly ended: Promise<void>;
  /** Set once the start hook has succeeded. */
  private line?: Line;
  private phase: "active" | "draining" | "stopped" = "active";
  private failure = "";
  private readonly stopping = new AbortController();
  private runningAttempts = 0;
  private readonly idle = new Condition();

  constructor(
    private readonly port: Port,
    private readonly calls: Calls,
    private readonly skill: Skill,
    /** The worker of the skill's earlier definition, until it has drained. */
    private replaced?: Worker,
  ) {
    let announce: (fingerprint: string) => void;
    const announced = new Promise<string>((resolve) => (announce = resolve));
    this.ended = this.run((fingerprint) => announce(fingerprint));
    this.serving = Promise.race([announced, this.ended.then(() => undefined)]);
    // After `Agent.start` has failed for one skill, nobody waits for the others.
    this.serving.catch(() => {});
  }

  /** False for good once the worker was told to stop, or has failed. */
  get isActive(): boolean {
    return this.phase === "active";
  }

  /** `reported` is what the library says, which knows the worker only between its hooks. */
  health(reported?: SkillHealth): SkillHealth {
    if (this.phase === "active") return reported ?? { state: "starting", reason: "the worker is starting" };
    return { state: this.phase, reason: this.failure || `the worker is ${this.phase}` };
  }

  /** Takes no more calls. Those that still run after the grace period go to other workers. A second stop can shorten it. */
  async stop(graceMs: number): Promise<void> {
    if (this.isActive) this.phase = "draining";
    if (this.line) this.line.command(Command.End, encodeEnd({ graceMs: milliseconds(graceMs) }));
    else this.stopping.abort();
    await Promise.allSettled([this.replaced?.stop(graceMs), this.ended]);
  }

  private async run(announce: (fingerprint: string) => void): Promise<void> {
    let hasStarted = false;
    try {
      if (this.replaced) await this.replaced.stop(GRACE_MS);
      this.replaced = undefined;
      if (this.isActive) hasStarted = await this.runStartHook();
      if (this.isActive) await this.serve(announce);
    } catch (error) {
      if (this.stopping.signal.aborted) return;
      this.phase = "stopped";
      this.failure = describe(error);
      throw error;
    } finally {
      if (hasStarted) await this.cleanUp();
      this.phase = "stopped";
    }
  }

  /** Resolves to false if the worker was stopped, and the hook has not ended in time. */
  private async runStartHook(): Promise<boolean> {
    const { signal } = this.stopping;
    const stopped = new Promise((resolve) => signal.addEventListener("abort", resolve));
    const hook = Promise.resolve().then(() => this.skill.options.onStart?.(signal));
    await Promise.race([hook, stopped]);
    if (signal.aborted && !(await settlesWithin(hook, CLEANUP_MS))) {
      this.warn(`the start hook of ${this.skill.name} still runs ${CLEANUP_MS} ms after its signal has aborted`);
      return false;
    }
    await hook;
    return true;
  }

  private async serve(announce: (fingerprint: string) => void): Promise<void> {
    this.line = this.port.begin(Command.Serve, serveFields(this.skill));
    this.line.command(Command.Supervise, superviseFields(this.skill.options));
    this.line.command(Command.Limit, limitFields(this.skill.options));
    this.line.command(Command.List, this.skill.record);
    this.line.onLease = (lease, event, state) => void this.answer(lease, event, state);
    for (;;) {
      const { code, fields } = await this.line.next();
      if (code === Event.Stopped) return;
      if (code === Event.Serving) announce(parseServing(fields).fingerprint);
    }
  }

  private async answer(lease: Line, event: LeaseEvent, state?: Frame): Promise<void> {
    this.runningAttempts += 1;
    await runAttempt(this.skill, this.calls, lease, event, state);
    this.runningAttempts -= 1;
    if (this.runningAttempts === 0) this.idle.notify();
  }

  private async cleanUp(): Promise<void> {
    const { name, options } = this.skill;
    if (this.runningAttempts > 0 && !(await settlesWithin(this.idle.wait(), CLEANUP_MS))) {
      this.warn(`${this.runningAttempts} handlers of ${name} still run ${CLEANUP_MS} ms after call.signal has aborted`);
    }
    const hook = Promise.resolve()
      .then(() => options.onStop?.())
      .catch((error) => this.warn(`the stop hook of ${name} has failed`, error));
    if (!(await settlesWithin(hook, STOP_HOOK_MS))) this.warn(`the stop hook of ${name} still runs after ${STOP_HOOK_MS} ms`);
  }

  private warn(text: string, error?: unknown): void {
    log({ level: "warning", agent: this.skill.agentName, text, error });
  }
}
