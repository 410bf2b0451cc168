import { check, seconds } from "./input";
import { answerOf, begin } from "./native";

/** The pause between looks at the connection while a lookup waits. */
const LOOK_MS = 250;

/** Completes a skill's name with the agent's tenant. The library checks the name. */
export class SkillNames {
  /** Why the lookup of the tenant still waits, or empty. */
  problem = "";
  private tenant?: string;
  private lookup?: Promise<void>;

  constructor(private readonly agent: number) {}

  /** Returns undefined if the relay has yet to name the tenant. */
  known(skill: string): string | undefined {
    const name = checkSkill(skill);
    if (name.includes("/") || this.tenant === "") return name;
    return this.tenant && `${this.tenant}/${name}`;
  }

  /** Waits out an outage of the relay, and does not keep the process alive. */
  async resolve(skill: string): Promise<string> {
    if (!this.known(skill)) await (this.lookup ??= this.lookUpTenant());
    return this.known(skill)!;
  }

  private async lookUpTenant(): Promise<void> {
    const timer = setInterval(() => void this.noteProblem(), LOOK_MS);
    (timer as unknown as { unref(): void }).unref();
    try {
      this.tenant = (await answerOf(begin("tenant", { agent: this.agent, timeout: seconds(Infinity) }))).fields.tenant ?? "";
    } finally {
      clearInterval(timer);
      this.lookup = undefined;
      this.problem = "";
    }
  }

  /** `Agent.health` cannot wait for the library, so the answer is fetched ahead. */
  private async noteProblem(): Promise<void> {
    const answer = await answerOf(begin("connection", { agent: this.agent })).catch(() => undefined);
    if (this.lookup && answer) this.problem = answer.fields.error;
  }
}

export function checkSkill(name: string): string {
  return check(name, "word", "a skill's name").trim();
}
