// The folders of agents on each system. The Python package has the same rules.

import { createHash } from "node:crypto";
import { closeSync, constants, fsyncSync, openSync } from "node:fs";
import { join } from "node:path";
import { codeOf } from "./errors";
import { setting } from "./input";
import { homeFolder, isWindows } from "./runtime";

/** In hex, a longer name would exceed the limit of a file's name, or on Windows that of a path. */
const NAME_BYTES = isWindows ? 32 : 127;

function systemStateFolder(): string {
  if (!isWindows) return join(homeFolder(), ".local", "state");
  return setting(undefined, "LOCALAPPDATA") ?? join(homeFolder(), "AppData", "Local");
}

/** `chosen` comes from `XDG_STATE_HOME`. Returns undefined for a user without a home, as in some containers. */
export function stateFolder(chosen?: string): string | undefined {
  try {
    return join(chosen ?? systemStateFolder(), "posthouse");
  } catch {
    return undefined;
  }
}

export function agentFolder(parent: string, name: string): string {
  const bytes = Buffer.from(name);
  if (bytes.length <= NAME_BYTES) return join(parent, "agents", bytes.toString("hex"));
  return join(parent, "agents", `sha256-${createHash("sha256").update(bytes).digest().toString("hex", 0, 16)}`);
}

/** Persists the directory's entries. Windows and some file systems cannot. */
export function syncDirectory(path: string): void {
  if (isWindows) return;
  const descriptor = openSync(path, constants.O_RDONLY);
  try {
    fsyncSync(descriptor);
  } catch (error) {
    if (codeOf(error) !== "EINVAL" && codeOf(error) !== "ENOTSUP") throw error;
  } finally {
    closeSync(descriptor);
  }
}
