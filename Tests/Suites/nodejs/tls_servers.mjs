// The servers of module_host.mjs, which print their ports. They run in Node.js, whichever runtime is tested.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import * as net from "node:net";
import * as tls from "node:tls";

const host = "127.0.0.1";

/** @param {(socket: any, data: Buffer) => void} answer */
const onRequest = (answer) => (/** @type {any} */ socket) => {
  socket.on("error", () => {}).once("data", (/** @type {Buffer} */ data) => answer(socket, data));
};

/** @param {string} name @param {string} protocol */
function echo(name, protocol) {
  const options = { key: readFileSync(`${name}.key`), cert: readFileSync(`${name}.pem`), ALPNProtocols: [protocol] };
  return tls.createServer(options, onRequest((socket, data) => socket.end(data)));
}

const servers = Object.entries({
  named: echo("named", "http/1.1"),
  numbered: echo("numbered", "http/1.1"),
  grpc: echo("named", "h2"),
  plain: net.createServer(onRequest((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"))),
  tunnel: net.createServer(onRequest((socket, port) => {
    socket.write("open");
    socket.pipe(net.connect({ host, port: Number(String(port)) }).on("error", () => {})).pipe(socket);
  })),
});
for (const [, server] of servers) await once(server.listen(0, host), "listening");
console.log(JSON.stringify(Object.fromEntries(servers.map(([name, server]) => [name, server.address().port]))));
