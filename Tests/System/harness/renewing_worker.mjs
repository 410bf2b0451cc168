// The Node.js worker of credential_renewal.py, which answers with its credential's fingerprint. NODE_PATH leads to the package.
import { createRequire } from "node:module";

const { Agent } = createRequire(import.meta.url)("posthouse");
const agent = await Agent.open();
agent.skill("node", () => agent.credential.fingerprint, { attempts: 1 });
await agent.serve({ graceMs: 0 });
await agent.close();
