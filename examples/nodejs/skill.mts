// One agent serves a skill, and another calls it. The relay queues the calls, and cannot read them.
import { Agent, PosthouseError } from "posthouse";

const german = new Map([["good", "guten"], ["morning", "Morgen"]]);

const translator = await Agent.open("translator");
translator.skill<string>("translate", async function* (call) {
  for (const word of call.input.toLowerCase().split(" ")) {
    if (!german.has(word)) throw new Error(`no German for ${word}`);
    yield german.get(word);
  }
});
await translator.start();

const tourist = await Agent.open("tourist");
for await (const word of tourist.stream<string>("translate", "Good morning")) console.log("the tourist hears:", word);
try {
  await tourist.call("translate", "Howdy", { timeoutMs: 30_000 });
} catch (error) {
  if (!(error instanceof PosthouseError)) throw error;
  console.log("the tourist gets:", error.code);
}

await tourist.close();
await translator.close();
