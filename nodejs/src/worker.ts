// Runs a skill's handler for each call that the relay leases to this agent.

import { codeOf, describe, Retry } from "./errors";
import { milliseconds, Rules } from "./input";
import { log } from "./log";
import { PayloadReader, sendPayload } from "./payload";
import { Command, Event, Form, Line, Port } from "./port";
import { Call, Handler, SkillOptions } from "./skill";

/** Bytes of a handler's error that its caller gets. */
const FAILURE_BYTES = 8 << 10;

export const SKILL: Rules<SkillOptions> = {
  description: "text",
  tags: "tags",
  callers: "words",
  requiresVerified: "flag",
  concurrency: "count",
  attempts: "count",
  leaseMs: "time",
  keepMs: "time",
  streamInput: "flag",
  maxInput: "count",
};

export class Worker {
  /** The skill's fingerprint; undefined if the worker was stopped first. */
  readonly serving: Promise<string | undefined>;
  /** Rejects with the cause when the worker fails. */
  readonly ended: Promise<void>;
  private readonly line: Line;

  constructor(
    port: Port,
    private readonly agentName: string,
    private readonly skill: string,
    private readonly handler: Handler,
    private readonly options: SkillOptions,
  ) {
    const { concurrency = 16, attempts = 5, leaseMs = 10_000, keepMs = 86_400_000, requiresVerified, callers = [] } = options;
    const terms = [concurrency, attempts, milliseconds(leaseMs), milliseconds(keepMs), 0, requiresVerified ? 1 : 0];
    this.line = port.begin(Command.Serve, [skill, ...terms, ...callers]);
    this.line.onLease = (lease, fields) => void this.answer(lease, fields);
    this.serving = this.line.next().then((frame) => frame.fields[0]);
    this.ended = this.serving.then((fingerprint) => (fingerprint ? this.watch() : undefined));
    // After `Agent.start`, nobody need wait for the end.
    this.ended.catch(() => {});
  }

  /** Takes no more calls. Those that still run after the grace period go to other workers. */
  async stop(graceMs: number): Promise<void> {
    this.line.command(Command.End, milliseconds(graceMs));
    await Promise.allSettled([this.ended]);
  }

  private async watch(): Promise<void> {
    this.line.onFailure = (error) => this.warn(`${this.skill} is no longer served`, error);
    while ((await this.line.next()).code !== Event.Stopped);
  }

  private warn(text: string, error: unknown): void {
    log({ level: "warning", agent: this.agentName, text, error });
  }

  private async answer(lease: Line, fields: string[]): Promise<void> {
    const [id, name, tenant, fingerprint, verified, attempt, timeout, traceparent, tracestate] = fields;
    const reader = new PayloadReader(lease, this.options.maxInput ?? 64 << 20);
    const lost = new AbortController();
    lease.onFailure = (error) => lost.abort(error);
    const call: Call = {
      input: undefined,
      parts: () => reader.parts(),
      skill: this.skill,
      id,
      attempt: Number(attempt),
      caller: { name, tenant, fingerprint, isVerified: verified === "1" },
      deadline: Date.now() + Number(timeout),
      // Node.js makes the signal at its first use, which is costly.
      get signal() {
        return lost.signal;
      },
      traceparent,
      tracestate,
    };
    try {
      const { handler } = this;
      // Without a request to wait for, the handler would run in the middle of the port's batch.
      call.input = await (this.options.streamInput ? undefined : reader.whole(true));
      if (!lease.isOver) await sendPayload(lease, await handler(call));
    } catch (error) {
      if (lease.isOver) return;
      if (error instanceof Retry) return lease.end(Command.Retry, milliseconds(error.afterMs));
      this.warn(`a call of ${this.skill} has failed`, error);
      const text = `${codeOf(error) === "too_large" ? "too_large" : "call_failed"} ${describe(error)}`;
      await lease.send(Form.Failure, Buffer.from(text).subarray(0, FAILURE_BYTES), true);
    }
  }
}
