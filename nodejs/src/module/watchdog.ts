// The counterpart of addon/watchdog.c. It works in Deno alone, because Node.js and Bun tell only the main thread of signals.

import { deno, isPermitted, STOP_SIGNAL } from "../runtime";
import { writeToStderr } from "./host";

/** setTimeout cannot wait much longer. */
const LONGEST_SECONDS = 2_000_000;

export class Watchdog {
  private limitSeconds = 0;
  private countdown?: number;

  /** `ping` asks the program for a `reset`. Its own one may have come before this thread has heard of the signal. */
  constructor(private readonly ping: () => void) {}

  /** Stops a running countdown, and sets the seconds of the one that the next signal starts; 0: it starts none. */
  reset(seconds: number): void {
    // Without this permission, a process cannot even kill itself.
    if (!deno || !isPermitted({ name: "run" })) return;
    clearTimeout(this.countdown);
    this.countdown = undefined;
    if (seconds > 0 && this.limitSeconds === 0) deno.addSignalListener(STOP_SIGNAL, this.receiveSignal);
    if (seconds === 0 && this.limitSeconds > 0) deno.removeSignalListener(STOP_SIGNAL, this.receiveSignal);
    this.limitSeconds = Math.min(seconds, LONGEST_SECONDS);
  }

  private readonly receiveSignal = (): void => {
    this.countdown ??= setTimeout(expire, this.limitSeconds * 1000);
    this.ping();
  };
}

function expire(): void {
  writeToStderr(Buffer.from(`posthouse: the process exits, because its event loop is blocked after ${STOP_SIGNAL}\n`));
  // `exit` would end only this thread.
  process.kill(process.pid, "SIGKILL");
}
