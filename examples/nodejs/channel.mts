// Two agents of the tenant acme in an encrypted channel.
import { Agent } from "posthouse";

const alice = await Agent.open("alice");
const bob = await Agent.open("bob");

const hers = await alice.createChannel("acme/team/nodejs");
const his = await bob.joinChannel(hers.name, await hers.inviteVerified());
await hers.send("Hello Bob");
await hers.send("Goodbye");

for await (const message of his) {
  console.log(`bob reads: ${message.text} from ${message.sender}`);
  if (message.text === "Goodbye") break;
}
his.acknowledge();

await bob.close();
await alice.close();
