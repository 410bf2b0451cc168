// The skill secret of an agent without a credential. The Python package has the same rules and file.

import { randomBytes } from "node:crypto";
import { link, mkdir, open, rename, rm, rmdir, stat, writeFile } from "node:fs/promises";
import { codeOf } from "./errors";
import { syncDirectory } from "./folders";
import { pathSetting, setting } from "./input";
import { request } from "./waiting";

/** A replica that has had its turn at the file for so long has been killed. */
const TURN_MS = 5_000;
const POLL_MS = 20;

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
  // Windows syncs only a file that is open for writing.
  const file = await open(path, "r+");
  await file.sync().finally(() => file.close());
}

/** Gives the draft its name, unless that exists. */
async function publish(draft: string, path: string): Promise<void> {
  try {
    return await link(draft, path);
  } catch (error) {
    if (codeOf(error) === "EEXIST") return;
  }
  // The file system has no links. A rename replaces its target, so the replicas take turns by making a folder.
  const turn = `${path}.turn`;
  const end = performance.now() + TURN_MS;
  while (!(await mkdir(turn).then(() => true, () => performance.now() > end))) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  try {
    if (!(await exists(path))) await rename(draft, path);
  } finally {
    await rmdir(turn).catch(() => {});
  }
}

/** @internal Of replicas that start at once, one makes the file. */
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
    await publish(draft, path);
  } finally {
    await rm(draft, { force: true });
  }
  syncDirectory(directory);
  return { skill_secret_file: path, skill_secret_origin: "generated" };
}
