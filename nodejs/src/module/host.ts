// Takes the turns of the instance that has the agents, and does its I/O. It runs in the module's thread.

import { writeSync } from "node:fs";
import { Event } from "../frames";
import { Offers } from "./claims";
import { Connection } from "./connection";
import { Files } from "./files";
import { Instance } from "./instance";
import { Input, leaseBytes, Output, readRecords, Records, visitEvents } from "./records";
import { Trust } from "./trust";

/** setTimeout fires at once for more than this. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;
/** So much input of the program gets a turn at once, because a turn's input has to fit the module's memory. */
const TURN_BYTES = 4 << 20;

/** The way to the program's thread. */
export interface Program {
  send(records: Records): void;
  reply(body: Uint8Array): void;
  fail(error: unknown): void;
}

/** A worker's `process.stderr` leads through the program's thread, which may be blocked. */
export function writeToStderr(text: Uint8Array): void {
  try {
    writeSync(2, text);
  } catch {
    // Standard error is closed or full.
  }
}

export class Host {
  private readonly files = new Files();
  private readonly trust = new Trust();
  private readonly connections = new Map<number, Connection>();
  private readonly offers: Offers;
  private readonly instance: Instance;
  private readonly input = new Records();
  private readonly forProgram = new Records();
  private state: "idle" | "due" | "closed" = "idle";
  private timer?: number;
  private timerAt = Infinity;

  constructor(
    module: WebAssembly.Module,
    claims: Int32Array,
    private readonly program: Program,
  ) {
    this.offers = new Offers(claims);
    this.instance = new Instance(module, {
      ask: (question, data) => this.files.ask(question, data),
      withdraw: (lease) => this.offers.withdraw(lease),
    });
  }

  /** Takes records from the program. */
  receive(records: Buffer): void {
    readRecords(records, (kind, id, body) => {
      if (kind === Input.Process) this.trust.directories = JSON.parse(body.toString()).variables.SSL_CERT_DIR ?? "";
      this.input.add(kind, id, body);
    });
    this.scheduleTurn();
    if (this.input.byteCount >= TURN_BYTES) this.turnIfDue();
  }

  close(): void {
    this.state = "closed";
    clearTimeout(this.timer);
    this.offers.withdrawAll();
    this.connections.forEach((connection) => connection.destroy());
    this.files.closeAll();
  }

  /** One turn serves all that has come in a round of the event loop. After a pause, it sees the sockets before its timers. */
  private scheduleTurn(): void {
    if (this.state !== "idle") return;
    this.state = "due";
    setImmediate(() => this.turnIfDue());
  }

  private turnIfDue(): void {
    try {
      if (this.state === "due") this.turn();
    } catch (error) {
      this.program.fail(error);
    }
  }

  private turn(): void {
    this.state = "idle";
    const begun = this.offers.takeClaimed();
    if (begun.length > 0) this.input.prepend(Input.Begun, 0, leaseBytes(begun));
    readRecords(this.instance.turn(this.input), (kind, id, body) => this.perform(kind, id, body));
    this.offers.endTurn();
    this.program.send(this.forProgram);
    this.setTimer(this.instance.nextTimer);
  }

  /** An earlier timer stays, because a needless turn costs less than a new timer in each turn. */
  private setTimer(at: number): void {
    if (at >= this.timerAt) return;
    const delayMs = Math.ceil(at - performance.now());
    if (delayMs <= 0) return this.scheduleTurn();
    clearTimeout(this.timer);
    this.timerAt = at;
    this.timer = setTimeout(() => {
      this.timerAt = Infinity;
      this.scheduleTurn();
    }, Math.min(delayMs, LONGEST_TIMER_MS));
  }

  private perform(kind: Output, id: number, body: Buffer): void {
    switch (kind) {
      case Output.Events:
        this.offerLeases(body);
        return void this.forProgram.add(kind, id, body);
      case Output.Answer:
        return void this.forProgram.add(kind, id, body);
      case Output.Reply:
        return this.program.reply(body);
      case Output.Stderr:
        return writeToStderr(body);
      case Output.Dial:
        return this.dial(id, body);
      case Output.Secure:
        return this.connections.get(id)?.secure(JSON.parse(body.toString()).tls);
      case Output.Write:
        return this.connections.get(id)?.write(body);
      case Output.Close:
        this.connections.get(id)?.close();
        this.connections.delete(id);
    }
  }

  /** The first field of the event LEASE is the lease. */
  private offerLeases(frames: Buffer): void {
    visitEvents(frames, Event.Lease, (at) => this.offers.offer(Number(frames.toString("utf8", at, frames.indexOf(0, at)))));
  }

  private dial(id: number, order: Buffer): void {
    const connection = new Connection(JSON.parse(order.toString()), this.trust, (kind, body) => {
      if (kind === Input.Closed) this.connections.delete(id);
      this.input.add(kind, id, body);
      this.scheduleTurn();
    });
    this.connections.set(id, connection);
  }
}
