// An example of each feature of the package, to copy from. For programs to run, see the folder above.

// Calls and streams. The examples below share these two agents.
import { Agent } from "posthouse";

const worker = await Agent.open("translator");
worker.skill<string>("translate", async function* (call) {
  for (const word of call.input.split(" ")) yield word.toUpperCase();
}, { concurrency: 4 });
await worker.start();

const caller = await Agent.open("tourist");
const words = await caller.call<string[]>("translate", "Good morning", { timeoutMs: 5000 });
for await (const word of caller.stream<string>("translate", "Good night")) console.log(word);

// Files, anywhere inside a request or a result.
import { CallFile } from "posthouse";

worker.skill<{ photo: CallFile }>("measure", ({ input }) => new CallFile(`${input.photo.data.length}`, { name: "size.txt" }), {
  inputSchema: { type: "object", required: ["photo"], properties: { photo: CallFile.schema } },
});
await worker.start();
const size = await caller.call<CallFile>("measure", { photo: await CallFile.read("photo.jpg") });
console.log(size.name);

// Finding skills in the catalogue.
const { skills, nextPageToken } = await caller.search("translate words", { limit: 5 });
for (const skill of skills) console.log(skill.name, skill.description, skill.workers, skill.isVerified);
if (skills.length > 0) console.log(await caller.call(skills[0], "Good day"));
if (nextPageToken) console.log(await caller.search("translate words", { limit: 5, pageToken: nextPageToken }));

// Describing a skill. The worker checks each request against `inputSchema`.
worker.skill<{ prices: number[] }, number>("total", ({ input }) => input.prices.reduce((sum, price) => sum + price, 0), {
  description: "Adds up the prices of an order.",
  version: "1.0",
  examples: [{ prices: [2.5, 4] }],
  inputSchema: { type: "object", required: ["prices"], properties: { prices: { type: "array", items: { type: "number" } } } },
  outputSchema: { type: "number" },
});

// Jobs and their handles.
const job = await caller.submit("translate", "Good evening", { delayMs: 1000 });
const found = caller.handle<string[]>(job.skill, job.key); // also in another process with this agent name
console.log((await found.status()).state);
console.log(await found.result({ waitMs: 5000 }));

// Resuming a stream, as after a page's reload: keep the cursor of the last part.
let shown = "";
let after: string | undefined;
for await (const event of found.events<string>({ after })) {
  if (event.type === "restart") {
    shown = ""; // another attempt has replaced the parts so far
    after = undefined;
  } else if (event.type === "part") {
    shown += event.value;
    after = event.cursor;
  } else {
    console.log(event.question.text);
  }
}
console.log(shown);

// Questions. The third type argument is the type of the state.
import { Ask } from "posthouse";

worker.skill<string, string, { euros: number }>("refund", ({ input, state, answer }) => {
  if (!state) throw new Ask(`Refund 40 euros for the ${input}?`, { schema: { type: "boolean" }, state: { euros: 40 } });
  return answer ? `refunded ${state.euros} euros` : "no refund";
});
await worker.start();
console.log(await caller.call("refund", "teapot", { onQuestion: (question) => question.text.includes("teapot") }));

const refund = await caller.submit("refund", "lamp", { timeoutMs: 86_400_000 });
const question = await refund.question(); // undefined if the job has ended
if (question) await refund.answer(question, false); // or with question.id, from any process
console.log(await refund.result());

// Children, users and lists of jobs. `onAbort` cleans up after a call that has not succeeded.
worker.skill<string, string, { item: string }>("return", async (call) => {
  await call.save({ item: call.input });
  return call.call<string>("refund", call.input, { name: "payment" }); // throws Ask for the child's question
}, { onAbort: ({ state, abortCode }) => console.log(`releasing ${state?.item} after ${abortCode}`) });
await worker.start();

await (await caller.submit("return", "vase", { user: "ann" })).question();
const { jobs } = await caller.jobs("return", { state: "asking", user: "ann" });
for (const { handle } of jobs) await handle.cancel();

// Sessions, whose calls all run at one worker.
const session = caller.session();
await session.call("translate", "Hello"); // the first call chooses the worker
await caller.session({ worker: session.worker }).call("translate", "again"); // also in another process

// Errors and retries.
import { HandlerError, Retry } from "posthouse";

worker.skill<string>("define", async (call) => {
  const response = await fetch(`https://words.example.org/${encodeURIComponent(call.input)}`, { signal: call.signal });
  if (response.status === 429) throw new Retry(30_000, { counts: false, pauseSkill: true });
  if (!response.ok) throw new HandlerError("no definition", { data: { status: response.status } });
  return response.text();
}, { rate: 20, retry: { initialMs: 1000 }, attemptTimeoutMs: 20_000 });

// Channels.
const ours = await worker.createChannel("dev/team/words");
const theirs = await caller.joinChannel(ours.name, await ours.inviteVerified());
await ours.send(words.join(" "));
for await (const message of theirs) console.log(message.sender, message.text);
