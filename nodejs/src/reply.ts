import { Event, parseQuestion } from "./frames";
import { CallEvent } from "./handle";
import { PayloadReader } from "./payload";
import { Frame, Line } from "./port";
import { readQuestion } from "./question";
import { onAbort } from "./waiting";

/** The answer to a command. One of the methods that read must be called, once: that gives the line up. */
export class Reply {
  /** These functions run when the line is given up, with the reader's error if there is one. */
  readonly onEnd: ((error: unknown) => void)[] = [];

  constructor(
    readonly line: Line,
    signal?: AbortSignal,
  ) {
    if (signal) this.onEnd.push(onAbort(signal, () => line.abort(signal.reason)));
  }

  frame(): Promise<Frame> {
    return this.finish(this.line.next());
  }

  whole<Result>(): Promise<Result> {
    return this.finish(new PayloadReader(this.line).whole() as Promise<Result>);
  }

  /** Drops frames up to the result's last piece, or up to an event with this code. */
  skipTo(code?: Event): Promise<Frame> {
    const find = async (): Promise<Frame> => {
      for (;;) {
        const frame = await this.line.next();
        if (frame.code === code || frame.isLast) return frame;
      }
    };
    return this.finish(find());
  }

  async *parts<Part>(): AsyncIterableIterator<Part> {
    try {
      yield* new PayloadReader(this.line).parts() as AsyncIterable<Part>;
    } catch (error) {
      this.end(error);
      throw error;
    } finally {
      this.end();
    }
  }

  async *events<Part>(): AsyncIterableIterator<CallEvent<Part>> {
    try {
      for await (const event of new PayloadReader(this.line).events()) {
        if ("cursor" in event) yield { type: "part", value: event.value as Part, cursor: event.cursor };
        else if (event.code === Event.Restart) yield { type: "restart" };
        else if (event.code === Event.Question) yield { type: "question", question: readQuestion(parseQuestion(event.fields)) };
      }
    } finally {
      this.end();
    }
  }

  private async finish<Value>(reading: Promise<Value>): Promise<Value> {
    try {
      return await reading;
    } catch (error) {
      this.end(error);
      throw error;
    } finally {
      this.end();
    }
  }

  private end(error?: unknown): void {
    this.line.end();
    for (let listener; (listener = this.onEnd.pop()); ) listener(error);
  }
}
