// The skill secret of an agent without a credential. The Python package has the same rules and file.

import { randomBytes } from "node:crypto";
import { link, mkdir, open, rm, stat, writeFile } from "node:fs/promises";
import { codeOf } from "./errors";
import { pathSetting, setting } from "./input";
import { request } from "./waiting";

export interface SecretOptions {
  /**
   * The secret that workers without a credential share. Default: `POSTHOUSE_SKILL_SECRET`, else the file `skill-secret` in
   * the directory.
   */
  skillSecret?: string;
  /** A file with that secret. Default: `POSTHOUSE_SKILL_SECRET_FILE`. */
  skillSecretFile?: string;
}

/** @internal A secret as the library takes it. */
export interface SkillSecret {
  skill_secret?: string;
  skill_secret_file?: string;
  skill_secret_origin?: "stored" | "generated";
}

/** @internal */
export function exists(path: string): Promise<boolean> {
  return stat(path).then(() => true, () => false);
}

/** @internal The secret of the options, else that of the variables. */
export function configuredSecret(options: SecretOptions): SkillSecret | undefined {
  const given = { skill_secret: setting(options.skillSecret), skill_secret_file: pathSetting(options.skillSecretFile) };
  const inherited = {
    skill_secret: setting(undefined, "POSTHOUSE_SKILL_SECRET"),
    skill_secret_file: pathSetting(undefined, "POSTHOUSE_SKILL_SECRET_FILE"),
  };
  return [given, inherited].find((secret) => secret.skill_secret || secret.skill_secret_file);
}

/** @internal */
export async function readSecret(secret: SkillSecret): Promise<string> {
  return secret.skill_secret ?? (await request("skill_secret", { ...secret })).data.toString();
}

async function sync(path: string): Promise<void> {
  const file = await open(path);
  await file.sync().finally(() => file.close());
}

/** @internal Of replicas that start at once, one makes the file: a link fails if its name exists. */
export async function storedSecret(directory: string, mayGenerate: boolean): Promise<SkillSecret | undefined> {
  if (!directory) return undefined;
  const path = `${directory}/skill-secret`;
  if (await exists(path)) return { skill_secret_file: path, skill_secret_origin: "stored" };
  if (!mayGenerate) return undefined;
  const draft = `${path}.${randomBytes(8).toString("hex")}`;
  await mkdir(directory, { recursive: true, mode: 0o700 });
  try {
    await writeFile(draft, `phs_${randomBytes(32).toString("hex")}\n`, { mode: 0o600 });
    await sync(draft);
    await link(draft, path);
  } catch (error) {
    if (codeOf(error) !== "EEXIST") throw error;
  } finally {
    await rm(draft, { force: true });
  }
  await sync(directory);
  return { skill_secret_file: path, skill_secret_origin: "generated" };
}
