// The parts of the module's host that each runtime has to get right: TLS, locks and claims. They need no module.
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { Worker } from "node:worker_threads";
import { internal, NEEDS, own, program, test } from "./kit.mjs";
import { handshake } from "./tls_client.mjs";

const { claimOffered, makeClaimTable, Offers } = internal("module/claims");
const { tryLock } = internal("module/lock");
const UNTRUSTED = "untrusted_certificate";

/** Writes NAME.pem and NAME.key: a CA, or with `names` a certificate of the CA `ours`.
 * @param {string} name @param {string} [names] */
function certify(name, names) {
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`;
  const leaf = ` -CA ours.pem -CAkey ours.key -addext subjectAltName=${names} -addext basicConstraints=CA:FALSE`;
  const command = `req -x509 ${key} -out ${name}.pem -subj /CN=${name}${names ? leaf : ""}`;
  execFileSync("openssl", command.split(" "), { stdio: "pipe" });
  return readFileSync(`${name}.pem`, "utf8");
}

/** @param {(ports: Record<string, number>, ours: string, theirs: string) => Promise<void>} work */
async function withServers(work) {
  const ours = certify("ours");
  certify("named", "DNS:relay.test");
  certify("numbered", "IP:127.0.0.1,IP:::1");
  const servers = spawn("node", ["tls_servers.mjs"]);
  const [line] = await once(servers.stdout, "data");
  await work(JSON.parse(line), ours, certify("theirs")).finally(() => servers.kill());
}

test("TLS checks the CA and the name or IP address, also in a tunnel, and names each failure", async () => {
  await withServers(async (ports, ca, theirs) => {
    /** @type {[string, object, string][]} */
    const cases = [
      ["named", { name: "relay.test", ca }, "hello"],
      ["named", { name: "relay.test", more_ca: ca }, "hello"],
      ["named", { name: "relay.test", ca: theirs }, UNTRUSTED],
      ["named", { name: "relay.test" }, UNTRUSTED],
      ["named", { name: "other.test", ca }, UNTRUSTED],
      ["named", { name: "127.0.0.1", ca }, UNTRUSTED],
      ["numbered", { name: "127.0.0.1", ca }, "hello"],
      ["numbered", { name: "::1", ca }, "hello"],
      ["numbered", { name: "127.0.0.1", ca: theirs }, UNTRUSTED],
      ["numbered", { name: "127.0.0.2", ca }, UNTRUSTED],
      ["numbered", { name: "::2", ca }, UNTRUSTED],
      ["numbered", { name: "relay.test", ca }, UNTRUSTED],
      ["grpc", { name: "relay.test", ca }, "no_shared_protocol"],
      ["plain", { name: "relay.test", ca }, "not_tls"],
      ["plain", { name: "127.0.0.1", ca }, "not_tls"],
    ];
    for (const tunnel of [undefined, ports.tunnel]) {
      const found = await Promise.all(cases.map(([server, tls]) => handshake(ports[server], tls, { tunnel })));
      assert.deepEqual(found, cases.map(([, , expected]) => expected));
    }
  });
});

test("SSL_CERT_DIR gives CAs, and no variable of a runtime adds to an agent's own", async () => {
  await withServers(async (ports, _, theirs) => {
    cpSync("ours.pem", "hashed/0123abcd.0");
    assert.equal(await handshake(ports.named, { name: "relay.test" }, { directories: "missing:hashed" }), "hello");
    const text = `import { handshake } from "./tls_client.mjs";
      console.log(await handshake(${ports.named}, ${JSON.stringify({ name: "relay.test", ca: theirs })}));`;
    const files = { NODE_EXTRA_CA_CERTS: "ours.pem", DENO_CERT: "ours.pem", SSL_CERT_FILE: "ours.pem" };
    assert.match(await program(text, { ...files, NODE_TLS_REJECT_UNAUTHORIZED: "0" }), /^0 untrusted_certificate/);
  });
});

test("a lock excludes flock and a second lock until its release", async () => {
  const path = own("lock");
  const isFree = () => spawnSync("flock", ["-n", path, "true"], {}).status === 0;
  const unlock = tryLock(path);
  assert.deepEqual([isFree(), tryLock(path)], [false, undefined]);
  unlock();
  assert.ok(isFree());
});

test("the table leaves a lease to the module if its slot is in use, or if it was withdrawn before its offer", async () => {
  const table = makeClaimTable(4);
  const offers = new Offers(table);
  offers.withdraw(-2);
  for (const lease of [-1, -2, -5]) offers.offer(lease);
  assert.deepEqual([-5, -2, -1, -1].map((lease) => claimOffered(table, lease)), [false, false, true, false]);
  assert.deepEqual([offers.withdraw(-5), offers.withdraw(-1), offers.takeClaimed()], [true, false, [-1]]);
  offers.offer(-9);
  assert.deepEqual([-1, -9].map((lease) => claimOffered(table, lease)), [false, true]);
});

test("of a claim and a withdrawal in two threads, exactly one wins", async () => {
  const table = makeClaimTable();
  const offers = new Offers(table);
  const leases = Array.from(table, (_, index) => -1 - index);
  leases.forEach((lease) => offers.offer(lease));
  const file = createRequire(import.meta.url).resolve("posthouse").replace("index.js", "module/claims.js");
  const text = `const { parentPort, workerData: { file, table, leases } } = require("node:worker_threads");
    const { claimOffered } = require(file);
    parentPort.postMessage(leases.map((lease) => claimOffered(table, lease)));`;
  const thread = new Worker(text, { eval: true, workerData: { file, table, leases } });
  const answer = once(thread, "message");
  await once(thread, "online");
  for (const end = Date.now() + 30_000; Atomics.load(table, 1) > 0 && Date.now() < end; );
  const refused = leases.map((lease) => !offers.withdraw(lease));
  assert.deepEqual(await answer, [refused]);
}, NEEDS.threadEnd);
