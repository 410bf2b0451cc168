// One agent of the Node.js package for `bench agent`. It does the same work as agent_peer.py.
//   node agent_peer.js PACKAGE sender|reader RELAY API FOLDER CHANNEL
const fs = require("node:fs");
const readline = require("node:readline");

const [path, role, relay, url, folder, name] = process.argv.slice(2);
/** @type {typeof import("posthouse")} */
const { Agent } = require(path);

// Messages on their way at most, and how many the reader takes before it says so.
const WINDOW = 32;
const STEP = 8;
const taken = fs.openSync(`${folder}/taken`, "r+");
const marks = Buffer.alloc(WINDOW);

/** @type {import("posthouse").Agent} */
let agent;
/** @type {import("posthouse").Channel} */
let channel;
let crowd = 0;

/** @param {string} identity */
const open = (identity) => Agent.open(identity, { url, relay, dataDir: `${folder}/${identity}`, requiresVerified: false });
/** @param {Uint8Array} bytes */
const hex = (bytes) => Buffer.from(bytes).toString("hex");

/** @type {Record<string, (...words: string[]) => Promise<string | void>>} */
const commands = {
  async begin() {
    agent = await open(role);
    if (role === "reader") return hex(await agent.keyPackage());
    channel = await agent.createChannel(name);
    return "";
  },
  add: async (keyPackage) => hex(await channel.addMember(Buffer.from(keyPackage, "hex"))),
  async join(welcome) {
    channel = await agent.joinWithWelcome(name, Buffer.from(welcome, "hex"));
  },
  async agents(count) {
    for (const end = crowd + Number(count); crowd < end; crowd++) {
      await (await open(`agent${crowd}`)).createChannel(`${name}-${crowd}`);
    }
  },
  async send(size, count) {
    const data = Buffer.alloc(Number(size), "x");
    let room = WINDOW;
    for (let left = Number(count); left > 0; left--, room--) {
      if (room === 0) room += STEP * fs.readSync(taken, marks, 0, WINDOW, null);
      await channel.post(data);
    }
    while (room < WINDOW) room += STEP * fs.readSync(taken, marks, 0, WINDOW, null);
  },
  async take(_, count) {
    for (let number = 1, last = Number(count); number <= last; number++) {
      await channel.receive();
      if (number % STEP === 0) fs.writeSync(taken, marks, 0, 1);
    }
  },
};

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [command, ...words] = line.split(" ");
    const used = process.cpuUsage();
    const began = performance.now();
    const count = Number(words[1] ?? 1);
    try {
      const text = await commands[command](...words);
      const { user, system } = process.cpuUsage(used);
      console.log(JSON.stringify({ text, clock: (1000 * (performance.now() - began)) / count, processor: (user + system) / count }));
    } catch (error) {
      console.log(JSON.stringify({ error: `${command}: ${error}` }));
    }
  }
}

main();
