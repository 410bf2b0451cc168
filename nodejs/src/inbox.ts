import { PosthouseError } from "./errors";
import { WaitOptions } from "./input";
import { Member, Message, readMember } from "./members";
import { addon, cancel, takeAnswer, watch } from "./native";
import { Condition, isTurnOver, Limits, nextTurn } from "./waiting";

/** Messages that one request takes from the library. */
const BATCH = 256;

/** A channel's incoming messages. Those in `batch` are unacknowledged, so they come again after a close or a crash. */
export class Inbox {
  private batch: Message[] = [];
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

  async receive(options: WaitOptions): Promise<Message | undefined> {
    this.acknowledge();
    let limits: Limits | undefined;
    if (isTurnOver()) await nextTurn();
    while (this.batch.length === 0) {
      if (this.isClosed) return undefined;
      if (!this.fetch()) await this.changed.waitWithin((limits ??= new Limits(options, "a message", this.agent)));
    }
    this.handed += 1;
    return this.batch.shift();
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

  /** Returns false if the library has no answer yet; then `changed` follows. */
  private fetch(): boolean {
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
    return true;
  }

  private parse(input: Buffer): void {
    for (let at = 0, end = 0; at < input.length; at = end) {
      const data = at + 16 + input.readUInt32LE(at + 8);
      end = data + input.readUInt32LE(at + 12);
      const json = data > at + 16 ? input.toString("utf8", at + 16, data) : this.origin.json;
      if (json !== this.origin.json) {
        const { sender, member } = JSON.parse(json);
        this.origin = { json, sender, member: readMember(member) };
      }
      const sequence = input.readUInt32LE(at) + input.readUInt32LE(at + 4) * 2 ** 32;
      this.batch.push(new Message(sequence, this.origin.sender, this.origin.member, input.subarray(data, end)));
    }
  }
}
