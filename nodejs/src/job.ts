// The handle of a call that has a key.

import type { Calls } from "./calls";
import { codeOf, PosthouseError } from "./errors";
import {
  Command,
  encodeAnswer,
  encodeCancel,
  encodeErase,
  encodeFollow,
  encodeStatus,
  Event,
  Mode,
  parseCancelled,
  parseQuestion,
  parseStatus,
  QuestionEvent,
} from "./frames";
import { AnswerOptions, CallEvent, CallHandle, CallStatus, EventOptions, HandleOptions, ResultOptions } from "./handle";
import { check, checkOptions, NONE, Rules } from "./input";
import { checkSkill } from "./names";
import { decode } from "./payload";
import { answerData, Question, readQuestion } from "./question";
import { Reply } from "./reply";

const HANDLE: Rules<HandleOptions> = { signal: "signal", waitMs: "time" };
const RESULT: Rules<ResultOptions> = { ...HANDLE, onQuestion: "function" };
const ANSWER: Rules<AnswerOptions> = { ...HANDLE, user: "word" };
const EVENTS: Rules<EventOptions> = { ...HANDLE, after: "text" };
/** The default wait for a status, an answer or a cancellation. */
export const QUERY_MS = 30_000;
const ENDED = new Set(["succeeded", "failed", "cancelled", "dead_letter"]);
/** A worker ends a call with these errors. They are sealed, so the call's status does not tell them apart. */
const WORKER_ERRORS = new Set<unknown>(["call_failed", "invalid_request", "too_large", "unverified_caller"]);

/** Returns a function that gives the options for each further step of one wait. */
export function steps(options: HandleOptions, defaultMs: number): () => HandleOptions & { waitMs: number } {
  const { signal, waitMs = defaultMs } = checkOptions(options, HANDLE);
  const end = performance.now() + waitMs;
  return () => ({ signal, waitMs: end - performance.now() });
}

export class Handle<Result> implements CallHandle<Result> {
  readonly skill: string;
  readonly key: string;
  readonly user?: string;
  /** The private fields are hidden from `JSON.stringify`, so that a program can store a handle. */
  readonly #calls: Calls;
  /** The lease whose child the call is. */
  readonly #parent?: number;
  #id?: string;
  #worker?: string;
  /** The line of the latest read has come to the result's end, or to its error. */
  #hasEnded = false;

  constructor(calls: Calls, skill: string, key: string, user?: string, parent?: number) {
    this.#calls = calls;
    this.#parent = parent;
    this.skill = checkSkill(skill);
    this.key = key;
    if (user !== undefined) this.user = user;
  }

  get id(): string | undefined {
    return this.#id;
  }

  get worker(): string | undefined {
    return this.#worker;
  }

  /** The worker at which the call is known to have ended. An earlier one may have lost the call. */
  get lastWorker(): string | undefined {
    return this.#hasEnded ? this.#worker : undefined;
  }

  async status<Progress>(options: HandleOptions = NONE): Promise<CallStatus<Progress>> {
    return this.readStatus(checkOptions(options, HANDLE), readQuestion);
  }

  /** `read` decodes the call's open question. */
  async readStatus<Progress>(
    options: HandleOptions,
    read: (event: QuestionEvent) => Question | undefined,
  ): Promise<CallStatus<Progress>> {
    const reply = await this.#calls.query(this, Command.Status, encodeStatus, options, QUERY_MS);
    const { fields, form, data } = await reply.frame();
    const { callId, questionId, question, schema, ...facts } = parseStatus(fields);
    const progress = form === 0 ? undefined : decode(form, Buffer.from(data));
    const status = { ...facts, id: callId, progress } as CallStatus<Progress>;
    if (questionId) status.question = read({ id: questionId, question, schema, callId });
    this.#id = callId;
    return status;
  }

  async result(options: ResultOptions = NONE): Promise<Result> {
    return (await this.readResult(Mode.Collect, checkOptions(options, RESULT))).whole();
  }

  async *stream<Part>(options: ResultOptions = NONE): AsyncIterableIterator<Part> {
    yield* (await this.readResult(Mode.Stream, checkOptions(options, RESULT))).parts<Part>();
  }

  async *events<Part>(options: EventOptions = NONE): AsyncIterableIterator<CallEvent<Part>> {
    yield* (await this.follow(Mode.Events, checkOptions(options, EVENTS))).events<Part>();
  }

  async question<Value>(options: HandleOptions = NONE): Promise<Question<Value> | undefined> {
    const rest = steps(options, Infinity);
    // The status spares the download of the parts before a question.
    const { state, question } = await this.status(rest());
    if (question || ENDED.has(state)) return question as Question<Value> | undefined;
    const fields = await this.waitFor(Event.Question, rest());
    return fields === undefined ? undefined : (readQuestion(parseQuestion(fields)) as Question<Value>);
  }

  async answer(question: Question | string, answer: unknown, options: AnswerOptions = NONE): Promise<void> {
    const { user: answeredBy, ...limits } = checkOptions(options, ANSWER);
    const rest = steps(limits, QUERY_MS);
    const questionId = check(typeof question === "string" ? question : question?.id, "word", "the question's id");
    // A question that has passed through a browser may have lost its schema, so the relay's copy counts.
    const status = await this.status(rest());
    if (status.question?.id !== questionId) {
      const isUnknown = status.state === "unknown";
      const code = isUnknown ? "not_found" : "question_closed";
      const text = `runtime error: the call of ${this.skill} does not wait for this answer: its state is ${status.state}`;
      throw Object.assign(new PosthouseError(text, code, "ask for the call's status"), { callId: status.id });
    }
    const data = await answerData(status.question, answer);
    const encode = (fields: object): string => encodeAnswer({ ...fields, questionId, answeredBy });
    await (await this.#calls.query(this, Command.Answer, encode, rest(), QUERY_MS, data)).frame();
  }

  async cancel(options: HandleOptions = NONE): Promise<boolean> {
    const reply = await this.#calls.query(this, Command.Cancel, encodeCancel, checkOptions(options, HANDLE), QUERY_MS);
    return parseCancelled((await reply.frame()).fields).wasFound;
  }

  async erase(options: HandleOptions = NONE): Promise<boolean> {
    const reply = await this.#calls.query(this, Command.Erase, encodeErase, checkOptions(options, HANDLE), QUERY_MS);
    return parseCancelled((await reply.frame()).fields).wasFound;
  }

  /** Resolves to the fields of the next event with this code, or to undefined when the call has ended, in any way. */
  async waitFor(code: Event | undefined, options: HandleOptions): Promise<string | undefined> {
    const rest = steps(options, Infinity);
    try {
      const frame = await (await this.follow(Mode.Collect, rest())).skipTo(code);
      return frame.code === code ? frame.fields : undefined;
    } catch (error) {
      if (WORKER_ERRORS.has(codeOf(error))) return undefined;
      // Only the status tells the call's own error from that of this wait.
      const status = rest().waitMs > 0 ? await this.status(rest()).catch(() => undefined) : undefined;
      // No event follows a call's end. But a wait for the end itself must have read it, to know the worker.
      const isOwn = codeOf(error) === status?.code || codeOf(error) === status?.state;
      if (status && ENDED.has(status.state) && (isOwn || code !== undefined)) return undefined;
      throw error;
    }
  }

  /** Learns the call's id from a reply. */
  observe(reply: Reply): Reply {
    reply.line.onCallId = (id) => (this.#id = id);
    return reply;
  }

  /** Follows the call for `result` or `stream`, which do not show its questions to the program. */
  protected async readResult(mode: Mode, options: ResultOptions): Promise<Reply> {
    const reply = await this.follow(mode, options);
    if (options.onQuestion) this.#calls.answerWith(options.onQuestion, reply.line, this.skill);
    return reply;
  }

  private async follow(mode: Mode, options: EventOptions): Promise<Reply> {
    const encode = (fields: object): string => encodeFollow({ ...fields, mode, after: options.after, parent: this.#parent });
    const reply = await this.#calls.query(this, Command.Follow, encode, options);
    const { line } = this.observe(reply);
    line.onWorker = (worker) => (this.#worker = worker);
    reply.onEnd.push((error) => (this.#hasEnded = line.hasResult || codeOf(error) === "call_failed"));
    return reply;
  }
}
