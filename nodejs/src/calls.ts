// The calls that an agent makes, and their handles.

import { randomBytes } from "node:crypto";
import { currentLease } from "./attempt";
import { PosthouseError } from "./errors";
import {
  Command,
  encodeCall,
  encodeCancel,
  encodeErase,
  encodeFollow,
  encodeStatus,
  Mode,
  parseCancelled,
  parseStatus,
} from "./frames";
import { CallHandle, CallOptions, CallStatus, HandleOptions, SubmitOptions } from "./handle";
import { check, checkOptions, limitMilliseconds, milliseconds, NONE, Rules, WAIT } from "./input";
import { checkSkill, SkillNames } from "./names";
import { decode, PayloadReader, sendPayload, snapshot } from "./payload";
import { Frame, Line, Port } from "./port";
import { Limits, onAbort } from "./waiting";

const HANDLE: Rules<HandleOptions> = { signal: "signal", waitMs: "time" };
const CALL: Rules<CallOptions> = {
  ...WAIT,
  waitMs: "time",
  key: "word",
  strictKey: "flag",
  affinity: "word",
  group: "word",
  attempts: "attempts",
  traceparent: "text",
  tracestate: "text",
};
const SUBMIT: Rules<SubmitOptions> = { ...CALL, delayMs: "time" };
/** The default wait for a status or a cancellation. */
const QUERY_MS = 30_000;

/** The answer to a command. One of its methods must be called, once: that gives the line up. */
class Reply {
  private readonly unlisten?: () => void;

  constructor(
    readonly line: Line,
    signal?: AbortSignal,
  ) {
    this.unlisten = signal && onAbort(signal, () => line.abort(signal.reason));
  }

  frame(): Promise<Frame> {
    return this.line.next().finally(() => this.end());
  }

  whole<Result>(): Promise<Result> {
    return new PayloadReader(this.line).whole().finally(() => this.end()) as Promise<Result>;
  }

  async *parts<Part>(): AsyncIterableIterator<Part> {
    try {
      yield* new PayloadReader(this.line).parts() as AsyncIterable<Part>;
    } finally {
      this.end();
    }
  }

  private end(): void {
    this.unlisten?.();
    this.line.end();
  }
}

/** Resumes a command after the lookup of the tenant, with the error if that has failed. */
type Turn = (error: unknown) => void;

export class Calls {
  /** Set while the agent's tenant is looked up: the waiting commands, in order. One that is given up leaves nothing behind. */
  private turns?: Set<Turn>;

  constructor(
    private readonly agent: number,
    private readonly port: Port,
    private readonly names: SkillNames,
  ) {}

  call(mode: Mode, skill: string, input: unknown, options: CallOptions): Promise<Reply> {
    return this.begin(mode, skill, input, checkOptions(options, CALL));
  }

  async submit<Result>(skill: string, input: unknown, options: SubmitOptions): Promise<CallHandle<Result>> {
    const { key = randomBytes(16).toString("hex"), timeoutMs = 3_600_000, waitMs = 60_000 } = checkOptions(options, SUBMIT);
    try {
      const reply = await this.begin(Mode.Submit, skill, input, { ...options, key, timeoutMs, waitMs });
      await reply.frame();
    } catch (error) {
      // A signal's reason may be shared with other calls.
      const isOwnTimeout = error instanceof PosthouseError && error.code === "timeout" && error !== options.signal?.reason;
      throw isOwnTimeout ? Object.assign(error, { key }) : error;
    }
    return new Handle(this, skill, key);
  }

  /** Sends a command about a call that has a key. */
  async query(
    { skill, key }: CallHandle,
    code: Command,
    encode: (fields: { queue: string; key: string; waitMs: number }) => string,
    options: HandleOptions,
    defaultMs = Infinity,
  ): Promise<Reply> {
    const { signal, waitMs = defaultMs } = checkOptions(options, HANDLE);
    const limits = new Limits({ signal, timeoutMs: waitMs }, "the agent's tenant", this.agent);
    let queue = this.names.known(skill);
    if (!queue || this.turns) queue = await this.waitForTurn(skill, limits);
    return this.send(code, encode({ queue, key, waitMs: limitMilliseconds(limits.remainingMs) }), signal);
  }

  /** Waits for the skill's full name, and for earlier commands: a group and a cancellation rely on the order. */
  private waitForTurn(skill: string, limits: Limits): Promise<string> {
    const turns = (this.turns ??= this.lookUp(skill));
    return limits.run((resolve, reject) => {
      const turn: Turn = (error) => {
        const name = this.names.known(skill);
        if (name) resolve(name);
        else reject(error);
      };
      turns.add(turn);
      return () => turns.delete(turn);
    });
  }

  private lookUp(skill: string): Set<Turn> {
    const turns = new Set<Turn>();
    // In a task of its own, no newer command can come between the waiting ones.
    const resume = (error?: unknown): void => {
      setImmediate(() => {
        this.turns = undefined;
        turns.forEach((turn) => turn(error));
      });
    };
    this.names.resolve(skill).then(() => resume(), resume);
    return turns;
  }

  private async begin(mode: Mode, skill: string, input: unknown, options: SubmitOptions): Promise<Reply> {
    const { signal, key, strictKey, affinity, group, attempts, traceparent, tracestate } = options;
    const { timeoutMs = 60_000, waitMs = Infinity, delayMs = 0 } = options;
    const began = performance.now();
    // A readable stream that fails before it is read would end the process. Its iterator throws the error later.
    const emitter = input as { on?: unknown } | null | undefined;
    if (typeof emitter?.on === "function") emitter.on("error", () => {});
    let queue = this.names.known(skill);
    if (!queue || this.turns) {
      input = snapshot(input);
      const limits = new Limits({ signal, timeoutMs: Math.min(timeoutMs, waitMs) }, "a call, which was not sent", this.agent);
      queue = await this.waitForTurn(skill, limits);
    }
    const spentMs = performance.now() - began;
    const fields = encodeCall({
      queue,
      mode,
      timeoutMs: milliseconds(timeoutMs - spentMs),
      waitMs: limitMilliseconds(waitMs - spentMs),
      delayMs: milliseconds(delayMs),
      key,
      isStrict: strictKey,
      affinity,
      group,
      attempts,
      traceparent,
      tracestate,
      parent: currentLease.getStore(),
    });
    const reply = this.send(Command.Call, fields, signal);
    // Not awaited: a stalled source must not outlast the deadline or the signal.
    sendPayload(reply.line, input).catch((error) => reply.line.abort(error));
    return reply;
  }

  private send(code: Command, fields: string, signal?: AbortSignal): Reply {
    signal?.throwIfAborted();
    return new Reply(this.port.begin(code, fields), signal);
  }
}

export class Handle<Result> implements CallHandle<Result> {
  readonly skill: string;
  readonly key: string;
  /** Hidden from `JSON.stringify`, so that a program can store a handle. */
  readonly #calls: Calls;

  constructor(calls: Calls, skill: string, key: string) {
    this.#calls = calls;
    this.skill = checkSkill(skill);
    this.key = check(key, "word", "key");
  }

  async status<Progress>(options: HandleOptions = NONE): Promise<CallStatus<Progress>> {
    const reply = await this.#calls.query(this, Command.Status, encodeStatus, options, QUERY_MS);
    const { fields, form, data } = await reply.frame();
    const progress = form === 0 ? undefined : decode(form, Buffer.from(data));
    return { ...parseStatus(fields), progress } as CallStatus<Progress>;
  }

  async result(options: HandleOptions = NONE): Promise<Result> {
    return (await this.follow(Mode.Collect, options)).whole();
  }

  async *stream<Part>(options: HandleOptions = NONE): AsyncIterableIterator<Part> {
    yield* (await this.follow(Mode.Stream, options)).parts<Part>();
  }

  async cancel(options: HandleOptions = NONE): Promise<boolean> {
    const reply = await this.#calls.query(this, Command.Cancel, encodeCancel, options, QUERY_MS);
    return parseCancelled((await reply.frame()).fields).wasFound;
  }

  async erase(options: HandleOptions = NONE): Promise<boolean> {
    const reply = await this.#calls.query(this, Command.Erase, encodeErase, options, QUERY_MS);
    return parseCancelled((await reply.frame()).fields).wasFound;
  }

  private follow(mode: Mode, options: HandleOptions): Promise<Reply> {
    return this.#calls.query(this, Command.Follow, (fields) => encodeFollow({ ...fields, mode }), options);
  }
}
