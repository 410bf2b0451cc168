// The library has one queue of log events, and one of requests for tokens, for the whole process. A process can have several
// copies of this package: one in each worker thread, one for each test file of Jest, and one after each hot reload.

import { BroadcastChannel } from "node:worker_threads";
import { answerOf, begin } from "./native";

/** Reads such a queue, and passes the events of other copies on to them. It does not keep the process alive. */
export class Feed<Key, Event> {
  private readonly subscribers = new Set<{ key: Key; listener: (event: Event) => void }>();
  private isReading = false;

  /** `method` waits for the library's next events. */
  constructor(
    private readonly method: string,
    private readonly keyOf: (event: Event) => Key,
  ) {}

  /** Returns a function that unsubscribes. Of several listeners with one key, the first gets the event. */
  subscribe(key: Key, listener: (event: Event) => void): () => void {
    const subscriber = { key, listener };
    this.subscribers.add(subscriber);
    if (!this.isReading) void this.read();
    return () => this.subscribers.delete(subscriber);
  }

  /** The last request is never cancelled, because it may have taken events of another copy. */
  private async read(): Promise<void> {
    this.isReading = true;
    const broadcast = new BroadcastChannel(`posthouse.${this.method}`);
    broadcast.onmessage = (message) => this.deliver(message.data as Event);
    broadcast.unref();
    while (this.subscribers.size > 0) {
      const { fields } = await answerOf(begin(this.method, {}));
      for (const event of fields.events) {
        if (!this.deliver(event)) broadcast.postMessage(event);
      }
    }
    broadcast.close();
    this.isReading = false;
  }

  private deliver(event: Event): boolean {
    for (const { key, listener } of this.subscribers) {
      if (key !== this.keyOf(event)) continue;
      listener(event);
      return true;
    }
    return false;
  }
}
