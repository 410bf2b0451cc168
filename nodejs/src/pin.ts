// Keeps the calls of a session at the worker that its first call has reached.

import { codeOf, PosthouseError } from "./errors";
import { HandleOptions } from "./handle";
import { Handle } from "./job";
import { Reply } from "./reply";
import { Condition, Limits } from "./waiting";

/** Until the worker is known, one call at a time chooses it, and the others wait. */
export class WorkerPin {
  /** This first call has a key, so it goes on without its caller. */
  private job?: Handle<unknown>;
  private isJobStored = false;
  /** A call is addressed to the worker, so the session can no longer follow its first call to another one. */
  private isFixed = false;
  private isChoosing = false;
  private hasResultWithoutAddress = false;
  private readonly changed = new Condition();

  constructor(private address?: string) {}

  get worker(): string | undefined {
    return this.address ?? this.job?.lastWorker;
  }

  /** Sends a call when it is its turn. `job` is the call's handle if it has a key. */
  async send(
    start: (worker?: string) => Reply,
    job: Handle<unknown> | undefined,
    limits: Limits,
    signal?: AbortSignal,
  ): Promise<Reply> {
    while (!this.worker) {
      const first = this.job;
      if (this.isChoosing) {
        await this.changed.waitWithin(limits);
      } else if (this.hasResultWithoutAddress) {
        const remedy = "upgrade the skill's workers to 0.4.0, and use no key of a call from outside the session";
        const text = `runtime error: the session's first call has not named its worker (${remedy})`;
        throw new PosthouseError(text, "unimplemented", remedy);
      } else if (first && (first.skill !== job?.skill || first.key !== job.key || first.user !== job.user)) {
        this.isChoosing = true;
        try {
          await this.learnFrom(first, () => ({ signal, waitMs: limits.remainingMs }));
        } finally {
          this.endTurn();
        }
      } else {
        return this.choose(start(), job);
      }
    }
    this.address = this.worker;
    this.isFixed = true;
    return start(this.address);
  }

  private choose(reply: Reply, job?: Handle<unknown>): Reply {
    const { line } = reply;
    this.job = job;
    this.isChoosing = true;
    line.onWorker = (worker) => {
      if (this.isFixed && worker !== this.address) {
        const text = "runtime error: the session's first call has moved to another worker (begin a new session)";
        return line.abort(new PosthouseError(text, "worker_gone", "begin a new session"));
      }
      this.address = worker;
      this.endTurn();
    };
    reply.onEnd.push((error) => {
      this.isJobStored ||= job !== undefined && error === undefined;
      this.hasResultWithoutAddress = line.hasResult && !this.address;
      this.endTurn();
    });
    return reply;
  }

  private async learnFrom(job: Handle<unknown>, rest: () => HandleOptions): Promise<void> {
    try {
      await job.waitFor(undefined, rest());
      this.hasResultWithoutAddress = !job.worker && (await job.status(rest())).state === "succeeded";
    } catch (error) {
      if (codeOf(error) !== "not_found") throw error;
      const text = "runtime error: the session's first job was removed before it named its worker (begin a new session)";
      if (this.isJobStored) throw new PosthouseError(text, "worker_gone", "begin a new session");
    }
    this.address = job.worker;
    this.job = undefined;
    this.isJobStored = false;
  }

  private endTurn(): void {
    this.isChoosing = false;
    this.changed.notify();
  }
}
