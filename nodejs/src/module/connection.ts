// One socket of the module, with or without TLS.

import { X509Certificate } from "node:crypto";
import { isIP, Socket } from "node:net";
import { checkServerIdentity, connect, PeerCertificate, TLSSocket } from "node:tls";
import { isBun } from "../runtime";
import { Cause, greetingCause, systemCause, tlsCause, untrusted } from "./causes";
import { Dial } from "./dial";
import { Input, jsonBytes } from "./records";
import { isIssuedBy, TlsOrder, Trust } from "./trust";

/** A peer that provokes answers and does not read them loses its connection. */
const UNSENT_BYTES = 16 << 20;
/** Time for the last bytes to pass through the runtime's own buffers. */
const LINGER_MS = 250;

function hasName(certificate: PeerCertificate, name: string): boolean {
  // Some versions of `checkServerIdentity` take an IPv6 address for a host's name.
  if (isIP(name) === 6) return Boolean(new X509Certificate(certificate.raw).checkIP(name));
  return !checkServerIdentity(name, certificate);
}

/** Why the peer of a finished handshake is not the one of the order, or empty. */
function peerProblem(socket: TLSSocket, { name, ca }: TlsOrder): string {
  const certificate = socket.getPeerCertificate();
  if (!socket.authorized || !certificate?.raw) return String(socket.authorizationError ?? "the peer has no certificate");
  if (!hasName(certificate, name)) return `${isIP(name) ? "IP address" : "hostname"} mismatch`;
  if (isBun && ca && !isIssuedBy(ca, certificate.raw)) return "in Bun, the agent's CAs must include the direct issuer";
  return "";
}

export class Connection {
  private readonly dial: Dial;
  /** The TCP socket, and after `secure` the TLS socket on it. */
  private socket?: Socket;
  private tcp?: Socket;
  private state: "dialing" | "open" | "handshaking" | "closed" = "dialing";
  private greeting?: Uint8Array;

  /** `report` gets the input records of this socket. None follows CLOSED or `close`. */
  constructor(
    order: { host: string; port: number; tls?: TlsOrder },
    private readonly trust: Trust,
    private readonly report: (kind: Input, body?: Uint8Array) => void,
  ) {
    const onConnect = (socket: Socket): void => {
      this.tcp = socket;
      this.state = "open";
      this.use(socket, systemCause);
      report(Input.Connected);
      if (order.tls) this.secure(order.tls);
    };
    this.dial = new Dial(order.host, order.port, onConnect, (error) => this.end(systemCause(error)));
  }

  secure(order: TlsOrder): void {
    this.state = "handshaking";
    try {
      this.handshake(order);
    } catch (error) {
      this.end({ text: (error as Error).message, reason: "tls_failed" });
    }
  }

  /** Copies the bytes. */
  write(bytes: Uint8Array): void {
    if (this.socket!.writableLength > UNSENT_BYTES) this.end({ text: "the peer does not read" });
    else this.socket!.write(Buffer.from(bytes));
  }

  close(): void {
    if (this.state !== "open") return this.destroy();
    this.state = "closed";
    this.socket!.end();
    setTimeout(() => this.destroy(), LINGER_MS);
  }

  destroy(): void {
    this.state = "closed";
    this.dial.cancel();
    this.socket?.destroy();
    this.tcp?.destroy();
  }

  private handshake(order: TlsOrder): void {
    const { name } = order;
    const context = this.trust.options(order);
    if (!context) return this.end(untrusted("no CA is trusted"));
    const socket = connect({
      ...context,
      socket: this.tcp,
      host: name,
      servername: isIP(name) ? undefined : name,
      ALPNProtocols: ["http/1.1"],
      // The default depends on NODE_TLS_REJECT_UNAUTHORIZED.
      rejectUnauthorized: true,
      // Bun does not call this function for an IP address, so `peerProblem` checks the name.
      checkServerIdentity: () => undefined,
    });
    this.use(socket, (error) => tlsCause(error, Boolean(socket.authorizationError)));
    socket.on("secureConnect", () => {
      if (this.state !== "handshaking") return;
      const problem = peerProblem(socket, order);
      if (problem) return this.end(untrusted(problem));
      this.state = "open";
      this.report(Input.Secured);
    });
  }

  private use(socket: Socket, causeOf: (error: Error) => Cause): void {
    this.socket = socket;
    socket.on("data", (bytes: Buffer) => {
      // In Bun, the socket under TLS goes on to emit the encrypted bytes, which would pile up without a listener.
      if (socket !== this.socket) this.greeting ??= bytes;
      else if (this.state === "open") this.report(Input.Received, bytes);
    });
    socket.on("error", (error: Error) => this.end(causeOf(error)));
    for (const event of ["end", "close"]) socket.on(event, () => socket === this.socket && this.end());
  }

  private end(given?: Cause): void {
    if (this.state === "closed") return;
    const cause = (this.greeting && greetingCause(this.greeting)) ?? given;
    this.destroy();
    this.report(Input.Closed, cause && jsonBytes(cause));
  }
}
