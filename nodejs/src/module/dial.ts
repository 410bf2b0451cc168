// Connects to the first address of a name that answers. `autoSelectFamily` gives an attempt up when it starts the next one, so
// it fails to reach a distant server.

import { lookup } from "node:dns/promises";
import { connect, isIP, Socket } from "node:net";
import { isPermitted } from "../runtime";

/** The next address is tried after this time, or when an attempt fails. */
const STAGGER_MS = 150;

/** The families alternate (RFC 8305). */
async function addressesOf(host: string): Promise<string[]> {
  // Deno's permission for a name does not cover its addresses.
  if (isIP(host) || !isPermitted({ name: "net" })) return [host];
  if (host.toLowerCase() === "localhost") return ["127.0.0.1", "::1"];
  const found = await lookup(host, { all: true });
  const preferred = found.filter(({ family }) => family === found[0].family);
  const others = found.filter(({ family }) => family !== found[0].family);
  const alternating = preferred.flatMap((first) => [first, ...others.splice(0, 1)]);
  return [...alternating, ...others].map(({ address }) => address);
}

/** Calls one of its listeners, once, unless it is cancelled first. */
export class Dial {
  private untried: string[] = [];
  private readonly attempts = new Set<Socket>();
  private timer?: number;
  private isOver = false;

  constructor(
    host: string,
    private readonly port: number,
    private readonly onConnect: (socket: Socket) => void,
    private readonly onFailure: (error: Error) => void,
  ) {
    const start = (addresses: string[]): void => {
      this.untried = addresses;
      this.tryNext();
    };
    addressesOf(host).then(start, (error) => this.fail(error));
  }

  cancel(): void {
    this.isOver = true;
    clearTimeout(this.timer);
    this.attempts.forEach((socket) => socket.destroy());
  }

  private tryNext(): void {
    clearTimeout(this.timer);
    const host = this.untried.shift();
    if (this.isOver || host === undefined) return;
    this.timer = setTimeout(() => this.tryNext(), STAGGER_MS);
    try {
      const socket = connect({ host, port: this.port });
      this.attempts.add(socket);
      socket.on("connect", () => this.win(socket));
      socket.on("error", (error: Error) => {
        this.attempts.delete(socket);
        this.fail(error);
      });
    } catch (error) {
      this.fail(error as Error);
    }
  }

  private win(socket: Socket): void {
    if (this.isOver) return socket.destroy();
    this.attempts.delete(socket);
    this.cancel();
    socket.setNoDelay(true);
    this.onConnect(socket);
  }

  private fail(error: Error): void {
    if (this.isOver) return;
    if (this.untried.length > 0 || this.attempts.size > 0) return this.tryNext();
    this.cancel();
    this.onFailure(error);
  }
}
