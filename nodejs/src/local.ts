// Finds the node of an agent without settings, whose tenant and directory depend on which node that is.

import { stat } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { PosthouseError } from "./errors";
import { stateFolder } from "./folders";
import { setting } from "./input";
import { answerOf, begin, cancel } from "./native";
import { isWindows } from "./runtime";
import { exists } from "./secret";
import { Limits, settlesWithin } from "./waiting";

export const LOCAL_URL = "http://127.0.0.1:8080";
const POLL_MS = 100;
/** Time for `posthouse dev` to write its credential after its node has begun to answer. */
const CREDENTIAL_MS = 5_000;

/** Returns undefined for a user without a home, as in some containers. */
function devFolder(): string | undefined {
  const named = setting(undefined, "XDG_STATE_HOME");
  const state = stateFolder(named && isAbsolute(named) ? named : undefined);
  return state && join(state, "dev");
}

/** The credential exists while `posthouse dev` runs. In a shared home, another user's file does not count. */
async function isRunning(folder?: string): Promise<boolean> {
  if (folder === undefined) return false;
  return stat(`${folder}/credential`).then(({ uid }) => isWindows || uid === process.geteuid(), () => false);
}

/**
 * Resolves to the folder of `posthouse dev` once that runs, or to undefined once a node at `LOCAL_URL` accepts the agent.
 * Rejects after 30 s. `access` has the fields of the library's method `locate`.
 */
export async function waitForLocalNode(access: object, limits: Limits): Promise<string | undefined> {
  const folder = devFolder();
  if (await isRunning(folder)) return folder;
  const ticket = begin("locate", { url: LOCAL_URL, ...access });
  const locating = answerOf(ticket);
  try {
    while (!(await limits.wait(settlesWithin(locating, POLL_MS)))) {
      if (await isRunning(folder)) return folder;
    }
    await locating;
    return undefined;
  } catch (error) {
    const isRefused = error instanceof PosthouseError && error.code === "unauthorized";
    if (!isRefused || !folder || !(await exists(folder))) throw error;
    const end = performance.now() + CREDENTIAL_MS;
    while (!(await isRunning(folder))) {
      if (performance.now() > end) throw error;
      await limits.wait(new Promise((resolve) => setTimeout(resolve, POLL_MS)));
    }
    return folder;
  } finally {
    cancel(ticket);
  }
}
