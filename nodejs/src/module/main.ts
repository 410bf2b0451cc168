// The program of the module's thread. thread.ts is its other end.

import { parentPort, workerData } from "node:worker_threads";
import { isBun } from "../runtime";
import { Host } from "./host";
import type { FromThread, ThreadData, ToThread } from "./thread";
import { Watchdog } from "./watchdog";

const { module: compiled, claims, replies, replyCount } = workerData as ThreadData;
const tell = (message: FromThread): void => parentPort.postMessage(message);
const watchdog = new Watchdog(() => tell("ping"));

function stop(): void {
  host?.close();
  host = undefined;
  watchdog.reset(0);
  Atomics.store(replyCount, 0, -1n);
  Atomics.notify(replyCount, 0);
}

let host: Host | undefined = new Host(compiled, claims, {
  send: (records) => records.post(parentPort),
  reply(body) {
    // A view would be sent with the whole memory behind it.
    replies.postMessage(new Uint8Array(body));
    Atomics.add(replyCount, 0, 1n);
    Atomics.notify(replyCount, 0);
  },
  fail(error) {
    stop();
    tell({ failure: (error as Error).message });
  },
});

parentPort.on("message", (message: ToThread) => {
  if (typeof message === "number") return watchdog.reset(message);
  if (message !== "stop") return host?.receive(Buffer.from(message));
  stop();
  // Some builds of Bun crash when a thread ends.
  if (!isBun) process.exit(0);
});
