import { PosthouseError } from "./errors";
import { NONE, WaitOptions } from "./input";
import { Member, Message, readMember } from "./members";
import { addon, cancel, hold, release, takeAnswer, watch } from "./native";
import { readSequence } from "./sequence";
import { Condition, Limits, nextTurn } from "./waiting";

/** Messages that one request takes from the library. */
const BATCH = 256;

/** A channel's incoming messages. Those in `batch` from `next` on are unacknowledged: they come again after a close. */
export class Inbox {
  private batch: Message[] = [];
  private next = 0;
  /** Messages since the inbox last let the event loop run: a backlog never has to wait. */
  private sinceTurn = 0;
  /** The request under way, or 0. It outlives a wait that is given up, as it may have taken messages. */
  private ticket = 0;
  /** Messages that the program has got and not acknowledged. */
  private handed = 0;
  private isClosed = false;
  private readonly changed = new Condition();
  /** The last origin, parsed. */
  private origin = { json: "", sender: "", member: null as Member | null };

  constructor(
    private readonly agent: number,
    private readonly channel: number,
  ) {}

  receive(options: WaitOptions): Promise<Message | undefined> {
    this.acknowledge();
    return this.next < this.batch.length ? Promise.resolve(this.handOut()) : this.refill(options);
  }

  acknowledge(): void {
    if (this.handed > 0) addon.read(this.channel, this.handed);
    this.handed = 0;
  }

  close(): void {
    if (this.ticket) cancel(this.ticket);
    this.isClosed = true;
    this.batch = [];
    this.changed.notify();
  }

  private handOut(): Message {
    this.handed += 1;
    return this.batch[this.next++];
  }

  private async refill(options: WaitOptions): Promise<Message | undefined> {
    const limits = options === NONE ? undefined : new Limits(options, "a message", this.agent);
    if (this.sinceTurn >= BATCH) {
      this.sinceTurn = 0;
      await nextTurn();
    }
    while (this.next >= this.batch.length) {
      if (this.isClosed) return undefined;
      if (this.fetch()) continue;
      if (limits) {
        await this.changed.waitWithin(limits);
      } else {
        hold();
        await this.changed.wait();
        release();
      }
    }
    return this.handOut();
  }

  /** Returns false if the library has no answer yet; then `changed` follows. */
  private fetch(): boolean {
    this.batch = [];
    this.next = 0;
    const isNew = this.ticket === 0;
    if (isNew) this.ticket = addon.take(this.channel, BATCH);
    const answer = takeAnswer(this.ticket);
    if (!answer) {
      if (isNew) watch(this.ticket, () => this.changed.notify());
      return false;
    }
    this.ticket = 0;
    if (answer instanceof PosthouseError) {
      // A loss counts as a message, and as read once it is thrown: a program that does not catch it gets further next time.
      if (answer.code === "messages_lost" && ++this.handed === 1) this.acknowledge();
      throw answer;
    }
    if (answer.fields.end) this.close();
    else this.parse(answer.data);
    this.sinceTurn += this.batch.length;
    return true;
  }

  /** This is the hot path, so it avoids Buffer's checked methods. */
  private parse(input: Buffer): void {
    const { buffer, byteOffset, length } = input;
    const view = new DataView(buffer, byteOffset, length);
    for (let at = 0, end = 0; at < length; at = end) {
      const data = at + 16 + view.getUint32(at + 8, true);
      end = data + view.getUint32(at + 12, true);
      const json = data > at + 16 ? input.toString("utf8", at + 16, data) : this.origin.json;
      if (json !== this.origin.json) {
        const { sender, member } = JSON.parse(json);
        this.origin = { json, sender, member: readMember(member) };
      }
      const sequence = readSequence(view, at);
      const payload = new Uint8Array(buffer, byteOffset + data, end - data);
      this.batch.push(new Message(sequence, this.origin.sender, this.origin.member, payload));
    }
  }
}
