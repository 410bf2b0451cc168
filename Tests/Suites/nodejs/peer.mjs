// The Node.js side of node_package.py's talk with Python.   node peer.mjs CHANNEL TOKEN SECRET
import { Agent, Ask, CallFile, HandlerError, setLogger } from "posthouse";

class Forwarded extends HandlerError {}

// Some handlers are meant to fail.
setLogger(() => {});
const [name, token, secret] = process.argv.slice(2);
const agent = await Agent.open("javascript");
agent.skill("forward", (call) => agent.call("python-echo", call.input));
agent.skill("whose", ({ caller }) => [caller.user ?? null, caller.id.split(/[/#]/)[0]]);
agent.skill("forward-parts", (call) => agent.stream("python-words", call.input));
agent.skill("forward-error", (call) => agent.call("python-error", call.input).catch((error) => {
  throw new Forwarded(error.message, { data: [error.type, error.data] });
}));
agent.skill("forward-question", ({ input, state, answer }) => {
  if (answer === undefined) throw new Ask("Which file?", { schema: CallFile.schema, state: input });
  return agent.call("python-ask", state, { onQuestion: ({ value }) => [value instanceof CallFile && value.name, answer] });
});
await agent.start();

const channel = await agent.joinChannel(name, { token, secret });
await channel.send("ready");
console.log((await channel.receive())?.text);
await agent.close();
