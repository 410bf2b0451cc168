// What the compiler must accept and refuse. `ops/dev/lint nodejs` checks this file, and nothing runs it.
import { Agent } from "posthouse";

export async function types(agent: Agent): Promise<void> {
  agent.skill<string, number>("value", async ({ input }) => input.length);
  agent.skill<string, number | null>("parts", async function* ({ input }) {
    yield input ? input.length : null;
  });
  agent.skill("mixed", ({ input }) => (input ? Promise.resolve("text") : 1));
  // @ts-expect-error: the result has another type.
  agent.skill<string, number>("wrong", async ({ input }) => input);
  // @ts-expect-error: an array is one value.
  agent.skill<string, number>("array", () => [1]);
  agent.skill<string, number, { euros: number }>("parent", (call) => call.call<number>("value", call.input, { name: "a" }), {
    onAbort: ({ state }) => state?.euros.toFixed(),
  });
  // @ts-expect-error: a child requires a name.
  agent.skill("nameless", (call) => call.submit("value", call.input, {}));
  // @ts-expect-error: no job has this state.
  await agent.jobs("value", { state: "unknown" });
  const page = await agent.search("words");
  await agent.call(page.skills[0]);
  // @ts-expect-error: a page is not a skill.
  await agent.call(page);
}
