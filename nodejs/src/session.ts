import { Calls } from "./calls";
import { nameOf, SkillTarget } from "./catalogue";
import { Mode } from "./frames";
import { CallHandle, CallOptions, SubmitOptions } from "./handle";
import { NONE } from "./input";
import { WorkerPin } from "./pin";

/** Calls that all run at one worker, for any of its skills. Once that worker is gone, they reject with `worker_gone`. */
export class Session {
  readonly #calls: Calls;
  readonly #pin: WorkerPin;

  /** @internal */
  constructor(calls: Calls, worker?: string) {
    this.#calls = calls;
    this.#pin = new WorkerPin(worker);
  }

  /** The worker's address, once the first call has chosen it. `Agent.session` accepts it in any process. */
  get worker(): string | undefined {
    return this.#pin.worker;
  }

  /** Does the same as `Agent.call`, at the session's worker. */
  async call<Result = unknown>(skill: SkillTarget, input?: unknown, options: CallOptions = NONE): Promise<Result> {
    return (await this.#calls.call(Mode.Collect, nameOf(skill), input, options, this.#pin)).whole();
  }

  /** Does the same as `Agent.stream`, at the session's worker. */
  async *stream<Part = unknown>(skill: SkillTarget, input?: unknown, options: CallOptions = NONE): AsyncIterableIterator<Part> {
    yield* (await this.#calls.call(Mode.Stream, nameOf(skill), input, options, this.#pin)).parts<Part>();
  }

  /** Does the same as `Agent.submit`. If this job is the session's first call, the next call waits until it has ended. */
  async submit<Result = unknown>(
    skill: SkillTarget,
    input?: unknown,
    options: SubmitOptions = NONE,
  ): Promise<CallHandle<Result>> {
    return this.#calls.submit(nameOf(skill), input, options, this.#pin);
  }
}
