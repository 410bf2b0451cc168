import { PosthouseError } from "./errors";
import { addon, cancel, hold, release, takeAnswer, watch } from "./native";
import { Condition, Limits } from "./waiting";

/** Posted messages without an answer at which `post` waits. */
const WINDOW = 256;

/** A channel's posted messages. They keep the process alive until the relay has answered. */
export class Outbox {
  /** Without an answer, in ascending order. */
  private readonly tickets: number[] = [];
  /** The ticket whose answer wakes the outbox; 0 only when there are no tickets. */
  private watched = 0;
  /** The first failure that the program has not heard of. */
  private failure?: PosthouseError;
  private readonly changed = new Condition();

  /** `onFailure` is for a program that never asks. */
  constructor(private readonly onFailure: (error: PosthouseError) => void) {}

  /** Returns false when the window is full. */
  add(ticket: number): boolean {
    this.tickets.push(ticket);
    if (!this.watched) this.watch();
    if (this.tickets.length >= WINDOW) this.collect();
    return this.tickets.length < WINDOW;
  }

  throwFailure(): void {
    const { failure } = this;
    this.failure = undefined;
    if (failure) throw failure;
  }

  /** Waits until the newest message is within the window. */
  async waitForSpace(limits: Limits): Promise<void> {
    await this.waitFor(this.tickets.at(-WINDOW), limits);
  }

  /** Waits for the messages so far. */
  async flush(limits: Limits): Promise<void> {
    this.collect();
    await this.waitFor(this.tickets.at(-1), limits);
    this.throwFailure();
  }

  /** Gives up what has no answer. */
  abandon(): void {
    const count = this.tickets.length;
    if (count > 0) this.failure ??= new PosthouseError(`transport error: ${count} posts are not confirmed`, "unconfirmed");
    this.tickets.splice(0).forEach(cancel);
    if (this.watched) {
      cancel(this.watched);
      this.wake();
    }
  }

  private async waitFor(ticket: number | undefined, limits: Limits): Promise<void> {
    while (ticket && this.tickets[0] <= ticket) await this.changed.waitWithin(limits);
  }

  /** The relay answers many together, so one wake-up serves half a window. */
  private watch(index = Math.min(this.tickets.length, WINDOW / 2) - 1): void {
    hold();
    this.watched = this.tickets[index];
    watch(this.watched, () => this.wake());
  }

  private wake(): void {
    const { watched } = this;
    this.watched = 0;
    this.collect();
    // A message that is refused here has its answer before older ones; watching it again would spin.
    if (this.tickets.length > 0) this.watch(this.tickets[0] < watched ? 0 : undefined);
    release();
    this.changed.notify();
  }

  private collect(): void {
    let count = 0;
    for (const ticket of this.tickets) {
      const answer = addon.place(ticket) || takeAnswer(ticket);
      if (!answer) break;
      if (answer instanceof PosthouseError && !this.failure) this.onFailure((this.failure = answer));
      count += 1;
    }
    this.tickets.splice(0, count);
  }
}
