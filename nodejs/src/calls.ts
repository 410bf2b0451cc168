// The calls that an agent makes.

import { randomBytes } from "node:crypto";
import { currentLease } from "./attempt";
import { codeOf, PosthouseError } from "./errors";
import { isStandardFile } from "./file";
import { Command, encodeAnswer, encodeCall, Mode, parseQuestion } from "./frames";
import { CallHandle, CallOptions, HandleOptions, SubmitOptions } from "./handle";
import { checkOptions, limitMilliseconds, milliseconds, Rules, WAIT } from "./input";
import { Handle } from "./job";
import { SkillNames } from "./names";
import { deferStreamError, sendPayload, snapshot } from "./payload";
import { WorkerPin } from "./pin";
import { Line, Port } from "./port";
import { answerData, QuestionHandler, readQuestion } from "./question";
import { Reply } from "./reply";
import { startClientSpan } from "./trace";
import { Limits } from "./waiting";

const SHARED: Rules<Omit<CallOptions, "onQuestion">> = {
  ...WAIT,
  waitMs: "time",
  key: "word",
  strictKey: "flag",
  affinity: "word",
  group: "word",
  attempts: "attempts",
  traceparent: "text",
  tracestate: "text",
  baggage: "text",
  worker: "address",
  control: "flag",
  user: "word",
};
const CALL: Rules<CallOptions> = { ...SHARED, onQuestion: "function" };
const SUBMIT: Rules<SubmitOptions> = { ...SHARED, delayMs: "time", questions: "flag" };
/** The library reads this timeout as the longest that it allows. It warns when it shortens any other. */
const NO_LIMIT_MS = 2 ** 40;

interface Order extends CallOptions, SubmitOptions {
  /** The call is a child of this lease, with the key, the user and `isPerUser` of the event CHILD. */
  child?: { parent: number; isPerUser: boolean };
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

  call(mode: Mode, skill: string, input: unknown, options: CallOptions, pin?: WorkerPin): Promise<Reply> {
    const { key, user } = checkOptions(options, CALL);
    return this.begin(mode, skill, input, options, pin, pin && key ? new Handle(this, skill, key, user) : undefined);
  }

  async submit<Result>(skill: string, input: unknown, options: SubmitOptions, pin?: WorkerPin): Promise<CallHandle<Result>> {
    const { key = randomBytes(16).toString("hex"), timeoutMs = 3_600_000, waitMs = 60_000 } = checkOptions(options, SUBMIT);
    const order = { ...options, key, timeoutMs, waitMs, questions: options.questions ?? true };
    const job = new Handle<Result>(this, skill, key, options.user);
    try {
      await job.observe(await this.begin(Mode.Submit, skill, input, order, pin, job)).frame();
    } catch (error) {
      // A signal's reason may be shared with other calls.
      const isOwnTimeout = error instanceof PosthouseError && error.code === "timeout" && error !== options.signal?.reason;
      throw isOwnTimeout ? Object.assign(error, { key }) : error;
    }
    return job;
  }

  /** Sends a command about a skill, or about one of its calls that has a key. */
  async query(
    { skill, key, user }: { skill: string; key?: string; user?: string },
    code: Command,
    encode: (fields: { queue: string; key?: string; user?: string; waitMs: number }) => string,
    options: HandleOptions,
    defaultMs = Infinity,
    data?: Uint8Array,
  ): Promise<Reply> {
    const { signal, waitMs = defaultMs } = options;
    const limits = new Limits({ signal, timeoutMs: waitMs }, "the agent's tenant", this.agent);
    let queue = this.names.known(skill);
    if (!queue || this.turns) queue = await this.waitForTurn(skill, limits);
    return this.send(code, encode({ queue, key, user, waitMs: limitMilliseconds(limits.remainingMs) }), signal, data);
  }

  /** Has a function answer the questions of a line. Its error, or an answer that does not fit, gives the line up. */
  answerWith(onQuestion: QuestionHandler, line: Line, skill: string): void {
    const answer = async (fields: string, signal: AbortSignal): Promise<void> => {
      const question = readQuestion(parseQuestion(fields));
      const data = await answerData(question, await onQuestion(question, signal));
      const command = encodeAnswer({ queue: this.names.known(skill), questionId: question.id, call: line.handle });
      try {
        await this.send(Command.Answer, command, signal, data).frame();
      } catch (error) {
        // The call's own line tells what has become of it.
        if (codeOf(error) !== "question_closed" && codeOf(error) !== "not_found") throw error;
      }
    };
    line.onQuestion = (fields, signal) => void answer(fields, signal).catch((error) => signal.aborted || line.abort(error));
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

  /** Sends a call whose options have been checked. */
  async begin(
    mode: Mode,
    skill: string,
    input: unknown,
    order: Order,
    pin?: WorkerPin,
    job?: Handle<unknown>,
  ): Promise<Reply> {
    if (pin && order.worker) throw new TypeError("a session's call has no option worker: pass the address to agent.session");
    // A later call would overtake this one while the file is read.
    if (order.group && isStandardFile(input)) throw new TypeError("in a group, convert a File with await CallFile.from");
    const { signal, timeoutMs = 60_000, waitMs = Infinity } = order;
    const began = performance.now();
    deferStreamError(input);
    let queue = this.names.known(skill);
    if (queue && !this.turns && !pin) return this.start(mode, queue, input, order, began);
    if (!queue || this.turns || !pin?.worker) input = snapshot(input);
    const limits = new Limits({ signal, timeoutMs: Math.min(timeoutMs, waitMs) }, "a call, which was not sent", this.agent);
    if (!queue || this.turns) queue = await this.waitForTurn(skill, limits);
    if (!pin) return this.start(mode, queue, input, order, began);
    return pin.send((worker) => this.start(mode, queue!, input, { ...order, worker }, began, true), job, limits, signal);
  }

  private start(mode: Mode, queue: string, input: unknown, order: Order, began: number, reportsWorker = false): Reply {
    const { signal, key, strictKey, affinity, group, attempts, worker, control, questions, onQuestion, user, child } = order;
    const { timeoutMs = 60_000, waitMs = Infinity, delayMs = 0 } = order;
    const span = startClientSpan(queue, order);
    const { traceparent, tracestate, baggage } = span?.headers ?? order;
    const spentMs = performance.now() - began;
    const fields = encodeCall({
      queue,
      mode,
      timeoutMs: timeoutMs === Infinity ? NO_LIMIT_MS : milliseconds(timeoutMs - spentMs),
      waitMs: limitMilliseconds(waitMs - spentMs),
      delayMs: milliseconds(delayMs),
      key,
      isStrict: strictKey,
      affinity,
      group,
      attempts,
      traceparent,
      tracestate,
      baggage,
      parent: child?.parent ?? currentLease.getStore(),
      answersQuestions: questions ?? onQuestion !== undefined,
      worker,
      isControl: control,
      reportsWorker,
      user,
      isPerUser: child?.isPerUser ?? user !== undefined,
      isChild: child !== undefined,
    });
    let reply: Reply;
    try {
      reply = this.send(Command.Call, fields, signal);
    } catch (error) {
      span?.end(undefined, error);
      throw error;
    }
    const { line } = reply;
    if (span) reply.onEnd.push((error) => span.end(line.callId, error));
    if (onQuestion) this.answerWith(onQuestion, line, queue);
    // Not awaited: a stalled source must not outlast the deadline or the signal.
    sendPayload(line, input).catch((error) => line.abort(error));
    return reply;
  }

  private send(code: Command, fields: string, signal?: AbortSignal, data?: Uint8Array): Reply {
    signal?.throwIfAborted();
    return new Reply(this.port.begin(code, fields, data), signal);
  }
}
