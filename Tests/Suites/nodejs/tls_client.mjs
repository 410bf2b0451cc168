// Uses a socket of the module's host as the module does, at a server of tls_servers.mjs.
import { internal } from "./kit.mjs";

const { Connection } = internal("module/connection");
const { Input } = internal("module/records");
const { Trust } = internal("module/trust");

/** Resolves to the server's answer, or to the reason of the failure.
 * @param {number} port @param {object} tls @param {{tunnel?: number, directories?: string}} options */
export function handshake(port, tls, { tunnel, directories = "" } = {}) {
  const order = tunnel ? { host: "127.0.0.1", port: tunnel } : { host: "127.0.0.1", port, tls };
  let answer = "";
  return new Promise((resolve) => {
    /** @param {number} kind @param {Buffer} [body] */
    function report(kind, body) {
      if (kind === Input.Connected && tunnel) connection.write(Buffer.from(String(port)));
      else if (kind === Input.Received && String(body) === "open") setImmediate(() => connection.secure(tls));
      else if (kind === Input.Secured) connection.write(Buffer.from("hello"));
      else if (kind === Input.Received) answer += body;
      else if (kind === Input.Closed) resolve(body ? JSON.parse(String(body)).reason ?? String(body) : answer);
    }
    const connection = new Connection(order, Object.assign(new Trust(), { directories }), report);
  });
}
