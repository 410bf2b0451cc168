// What the tests share. Tests/System/clients/node_package.py starts the relay, and runs the tests where the package is installed.
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test as nodeTest } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Agent, setLogger } from "posthouse";

/** @type {import("posthouse").LogEvent[]} */
export const logged = [];
setLogger((event) => logged.push(event));

/** @type {Agent[]} */
const agents = [];
/** @type {{kill(signal: string): void}[]} */
const children = [];
let number = 0;

/** Makes a name the running test's own.
 * @param {string} name */
export const own = (name) => `${name}${number}`;

export const backend = process.env.POSTHOUSE_BACKEND ?? "native";
export const runtime = ["deno", "bun"].find((name) => name in process.versions) ?? "node";
/** The words before a module's text on the runtime's command line. */
const EVAL = runtime === "node" ? ["--input-type=module", "--eval"] : [runtime === "deno" ? "eval" : "--eval"];

/** Reasons to skip a test, or false. */
export const NEEDS = {
  native: backend !== "native" && "requires the native library",
  node: runtime !== "node" && "requires Node.js",
  threadEnd: runtime === "bun" && "conda-forge's Bun crashes at the end of any worker thread",
};

let lastTest = Promise.resolve();
/** Runs tests in turn, and prints TAP. Deno and Bun have node:test only under runners of their own.
 * @param {string} title @param {{timeout: number, skip: string | false}} options @param {() => Promise<void>} body */
function plainTest(title, { timeout, skip }, body) {
  lastTest = lastTest.then(async () => {
    if (skip) return console.log(`ok ${number} - ${title} # SKIP ${skip}`);
    let timer;
    try {
      await Promise.race([body(), new Promise((_, reject) => (timer = setTimeout(reject, timeout, "the test has timed out")))]);
      console.log(`ok ${number} - ${title}`);
    } catch (error) {
      console.log(`not ok ${number} - ${title}\n${inspect(error).replace(/^/gm, "  ")}`);
    }
    clearTimeout(timer);
  });
}

/** Ends the test's processes and agents at its end.
 * @param {string} title @param {() => Promise<void>} body @param {string | false} [skip] */
export function test(title, body, skip = false) {
  (runtime === "node" ? nodeTest : plainTest)(title, { timeout: 90_000, skip }, async () => {
    number += 1;
    await body().finally(() => {
      for (const child of children.splice(0)) child.kill("SIGKILL");
      return Promise.all(agents.splice(0).map((agent) => agent.close({ graceMs: 0 })));
    });
  });
}

/** @param {string} name @param {import("posthouse").AgentOptions} [options] */
export async function open(name, options) {
  const agent = await Agent.open(own(name), options);
  agents.push(agent);
  return agent;
}

/** A worker that serves the handler, and a caller.
 * @param {import("posthouse").Handler<any>} handler @param {import("posthouse").SkillOptions} [options] */
export async function served(handler, options) {
  const worker = await open("worker");
  const caller = await open("caller");
  const skill = own("skill");
  await worker.skill(skill, handler, options).start();
  return { worker, caller, skill };
}

/** Two agents in a channel.
 * @param {import("posthouse").AgentOptions} [options] */
export async function pair(options) {
  const alice = await open("alice", options);
  const bob = await open("bob", options);
  const hers = await alice.createChannel(own("acme/tests/room"));
  const welcome = await hers.addMember(await bob.keyPackage(), { fingerprint: bob.fingerprint });
  await bob.trust(alice.name, "acme", alice.fingerprint);
  return { alice, bob, hers, his: await bob.joinWithWelcome(hers.name, welcome) };
}

/** Debian 12's TypeScript does not know AbortSignal.timeout.
 * @type {(timeMs: number) => AbortSignal} */
export const abortAfter = Reflect.get(AbortSignal, "timeout");

/** @param {() => unknown} condition */
export async function until(condition) {
  for (const end = Date.now() + 60_000; !(await condition()); await sleep(5)) {
    if (Date.now() > end) throw new Error(`never true: ${condition}`);
  }
}

/** The warning of every new worker with a plain key, and those of a slow start on a busy machine. */
const USUAL = /^posthouse: .* (has just generated a skill secret|the handshake timed out|but nothing answers) .*\n/gm;
/** @param {string} output */
const notable = (output) => output.replace(USUAL, "");

/** Runs a module that has `Agent` in a process of its own. Resolves to its exit status or signal, a space, and its output.
 * @param {string} text @param {Record<string, string>} [variables] @param {string[]} [flags] @returns {Promise<string>} */
export function program(text, variables, flags = []) {
  const words = [...flags, ...EVAL, `import { Agent } from "posthouse"; ${text}`];
  return new Promise((resolve) => {
    /** @param {{signal?: string, code?: number} | null} error @param {string} out @param {string} errors */
    const done = (error, out, errors) => resolve(`${error?.signal ?? error?.code ?? 0} ${out}${notable(errors)}`.trim());
    execFile(process.execPath, words, { timeout: 60_000, env: { ...process.env, ...variables } }, done);
  });
}

/** Stops the test's relay during the work.
 * @param {() => Promise<void>} work */
export async function stalled(work) {
  const pid = Number(process.env.TEST_RELAY_PID);
  /** @param {string} thread */
  const isStopped = (thread) => readFileSync(`/proc/${pid}/task/${thread}/stat`, "utf8").includes(") T ");
  process.kill(pid, "SIGSTOP");
  try {
    await until(() => readdirSync(`/proc/${pid}/task`).every(isStopped));
    await work();
  } finally {
    process.kill(pid, "SIGCONT");
  }
}

/** Evaluates the package again, as a development server does.
 * @returns {typeof import("posthouse")} */
export function reload() {
  const load = createRequire(import.meta.url);
  for (const name of Object.keys(load.cache)) delete load.cache[name];
  return load("posthouse");
}

/** Starts a replica of the test's worker in a process of its own. The module has `agent`, `skill` and `sleep`.
 * @param {string} text */
export function replica(text) {
  const module = `import { Agent } from "posthouse";
    import { setTimeout as sleep } from "node:timers/promises";
    const agent = await Agent.open("${own("worker")}");
    const skill = "${own("skill")}";
    ${text}`;
  const child = spawn(process.execPath, [...EVAL, module]);
  children.push(child);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (/** @type {unknown} */ data) => (output += data));
  return {
    child,
    /** Resolves as `program` does. */
    ended: once(child, "close").then(() => `${child.signalCode ?? child.exitCode} ${notable(output)}`.trim()),
    /** @param {RegExp} pattern */
    prints: (pattern) => until(() => pattern.test(output)).catch(() => Promise.reject(new Error(`no ${pattern} in: ${output}`))),
  };
}

/** A promise, and the function that resolves it. */
export function gate() {
  let open = () => {};
  const opened = new Promise((resolve) => (open = () => resolve(undefined)));
  return { opened, open };
}

/** Runs the command `posthouse` at the test's relay, and returns its answer.
 * @param {string[]} words */
export function posthouse(...words) {
  const { TEST_POSTHOUSE, TEST_ADMIN_SOCKET } = process.env;
  return JSON.parse(execFileSync(TEST_POSTHOUSE, [...words, "-o", "json", "--admin-socket", TEST_ADMIN_SOCKET]));
}

/** Loads a module that the package does not export. After `reload` it would be another copy's, so call it outside of tests.
 * @param {string} name @returns {any} */
export const internal = (name) => createRequire(createRequire(import.meta.url).resolve("posthouse"))(`./${name}.js`);

const frames = internal("frames");

/** Resolves to the commands that an encoder of frames.ts gets during the work. They still reach the library.
 * @param {string} encoder @param {() => Promise<unknown>} work */
export async function commandsOf(encoder, work) {
  const encode = frames[encoder];
  /** @type {Record<string, any>[]} */
  const commands = [];
  frames[encoder] = (/** @type {object} */ command) => {
    commands.push(command);
    return encode(command);
  };
  await work().finally(() => (frames[encoder] = encode));
  return commands;
}
