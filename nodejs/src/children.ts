// The jobs that a handler starts through its call. The library records each in the call's state, and ends it with the call.

import type { Calls } from "./calls";
import { nameOf, SkillTarget } from "./catalogue";
import { Command, encodeChild, Mode, parseChild, parseQuestion } from "./frames";
import { CallHandle, ResultOptions } from "./handle";
import { check, checkOptions, NONE, Rules, WAIT, WaitOptions } from "./input";
import { Handle } from "./job";
import { deferStreamError, snapshot } from "./payload";
import { childAsk, QuestionHandler } from "./question";
import { Reply } from "./reply";

/** The options of `Call.submit`. Aborting ends the wait, and the child goes on. */
export interface ChildOptions extends WaitOptions {
  /** Tells the child from the call's other children. A later attempt finds the same job by it. */
  name: string;
  /** The child's deadline, which is never later than its parent's. Default: the parent's. */
  timeoutMs?: number;
  /** The child's user, or null for none. Default: the parent's, unless another tenant is involved. */
  user?: string | null;
}

/** The options of `Call.call`. */
export interface ChildCallOptions extends ChildOptions {
  /** Answers the child's questions. Default: they go to the parent's caller. */
  onQuestion?: QuestionHandler;
}

const SUBMIT: Rules<ChildOptions> = { ...WAIT, name: "word", user: "any" };
const CALL: Rules<ChildCallOptions> = { ...SUBMIT, onQuestion: "function" };

/**
 * A handler may await its children in turn. The question of one, or the end of the attempt, then rejects promises that nobody
 * awaits, and that must not end the worker's process.
 */
function allowUnawaited<Value>(work: Promise<Value>): Promise<Value> {
  work.catch(() => {});
  return work;
}

/** Has the reader of a child's result throw `Ask` when it comes to an open question. */
function passQuestionsUp({ line }: Reply, key: string): void {
  line.onQuestion = (fields) => line.abort(childAsk(key, parseQuestion(fields)));
}

class ChildHandle<Result> extends Handle<Result> {
  override result(options?: ResultOptions): Promise<Result> {
    return allowUnawaited(super.result(options));
  }

  protected override async readResult(mode: Mode, options: ResultOptions): Promise<Reply> {
    const reply = await super.readResult(mode, options);
    if (!options.onQuestion) passQuestionsUp(reply, this.key);
    return reply;
  }
}

/** @internal The children of one lease. */
export class Children {
  constructor(
    private readonly calls: Calls,
    /** The handle of the lease. */
    private readonly parent: number,
    private readonly canAsk: boolean,
  ) {}

  call<Result>(skill: SkillTarget, input: unknown, options = NONE as ChildCallOptions): Promise<Result> {
    const collect = async (): Promise<Result> => {
      const { signal, onQuestion } = checkOptions(options, CALL);
      const { child, reply } = await this.start<Result>(Mode.Collect, nameOf(skill), input, options);
      if (!reply) return child.result({ signal, onQuestion });
      if (!onQuestion) passQuestionsUp(reply, child.key);
      return reply.whole();
    };
    return allowUnawaited(collect());
  }

  submit<Result>(skill: SkillTarget, input: unknown, options = NONE as ChildOptions): Promise<CallHandle<Result>> {
    const store = async (): Promise<CallHandle<Result>> => {
      const { child, reply } = await this.start<Result>(Mode.Submit, nameOf(skill), input, checkOptions(options, SUBMIT));
      if (reply) await child.observe(reply).frame();
      return child;
    };
    return allowUnawaited(store());
  }

  /** Records a child, and then sends it. There is no reply if an earlier attempt has submitted the child. */
  private async start<Result>(
    mode: Mode,
    skill: string,
    input: unknown,
    options: ChildCallOptions,
  ): Promise<{ child: ChildHandle<Result>; reply?: Reply }> {
    const { signal, timeoutMs = Infinity, onQuestion } = options;
    const name = check(options.name, "word", "a child's name");
    const inheritsUser = options.user === undefined;
    const given = inheritsUser || options.user === null ? undefined : check(options.user, "word", "user");
    const { parent } = this;
    deferStreamError(input);
    const request = snapshot(input);

    const encode = ({ queue }: { queue: string }): string => encodeChild({ parent, queue, name, user: given, inheritsUser });
    const recording = await this.calls.query({ skill }, Command.Child, encode, { signal });
    const record = parseChild((await recording.frame()).fields);
    const { key, isPerUser } = record;
    const user = record.user || undefined;
    const child = new ChildHandle<Result>(this.calls, skill, key, isPerUser ? user : undefined, parent);
    if (record.isStored) return { child };

    const questions = this.canAsk || onQuestion !== undefined;
    const order = { signal, timeoutMs, key, user, questions, onQuestion, child: { parent, isPerUser } };
    return { child, reply: await this.calls.begin(mode, skill, request, order) };
  }
}
