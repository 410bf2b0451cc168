// Where an agent finds its relay and its directory. The Python package has the same rules and files.

import { Credential, readCredential, trustFields, TrustOptions } from "./credential";
import { PosthouseError } from "./errors";
import { agentFolder, stateFolder } from "./folders";
import { VERSION } from "./frames";
import { check, checkOptions, flagSetting, pathSetting, Rules, seconds, setting, WAIT, WaitOptions } from "./input";
import { CredentialOptions, dropSignIn, hasSignIn, makeSignIn, SignIn } from "./issuer";
import { LOCAL_URL, waitForLocalNode } from "./local";
import { forwardEvents, log } from "./log";
import { configuredSecret, exists, readSecret, SecretOptions, storedSecret } from "./secret";
import { Limits, request } from "./waiting";

/** The options of `Agent.open`. An option overrides its environment variable. */
export interface AgentOptions extends CredentialOptions, SecretOptions, TrustOptions, WaitOptions {
  /** The token API, or several with commas. Default: `POSTHOUSE_URL`, else `http://127.0.0.1:8080`. */
  url?: string;
  /**
   * The directory for the agent's keys and channels. Further processes use `replicas/N` in it. Default: `POSTHOUSE_DATA_DIR`,
   * else one under `~/.local/state/posthouse/agents`, on Windows under `%LOCALAPPDATA%`. If that does not exist, an agent that
   * is given a credential has its state in memory, and refuses channels.
   */
  dataDir?: string;
  /** A file with the CA certificates to trust. Default: `POSTHOUSE_AUTHORITY`. */
  authority?: string;
  /** The relay's gRPC address. Default: `POSTHOUSE_RELAY`, else the one that the token API names. */
  relay?: string;
  /** The registry's address. Default: `POSTHOUSE_REGISTRY`, else the one that the token API names. */
  registry?: string;
  /**
   * Who finds the skills in the registry. Default: `POSTHOUSE_REGISTRATION`, else `private` with an `http://` URL, and nobody
   * with `https://`.
   */
  registration?: "open" | "tenant" | "private";
  /** false: the agent stays at `relay`, as behind a proxy, and dials no other node. Default: `POSTHOUSE_NEAREST`. */
  nearest?: boolean;
  /** Whether the agent tries QUIC. Default: `POSTHOUSE_AGENT_QUIC`, else true. */
  quic?: boolean;
  /** `auto` falls back to WebSocket where HTTP/2 does not pass. Default: `POSTHOUSE_CARRIER`, else `auto`. */
  carrier?: "auto" | "http2" | "websocket";
  /** Whether the agent's channels require verified members. Default: true. */
  requiresVerified?: boolean;
  /** Time after which the agent updates its keys in a channel. Default: a day. `Infinity`: never. */
  keyUpdateMs?: number;
}

const AGENT: Rules<AgentOptions> = {
  ...WAIT,
  url: "text",
  apiKey: "text",
  tokenFile: "text",
  token: "function",
  tenant: "text",
  dataDir: "text",
  skillSecret: "text",
  skillSecretFile: "text",
  credential: "word",
  credentialFile: "word",
  trustedRoots: "tags",
  distrusted: "words",
  replayWindowMs: "time",
  authority: "text",
  relay: "text",
  registry: "text",
  registration: ["open", "tenant", "private"],
  nearest: "flag",
  quic: "flag",
  carrier: ["auto", "http2", "websocket"],
  requiresVerified: "flag",
  keyUpdateMs: "time",
};

/** @internal An agent that is open in the library. */
export interface Opened {
  id: number;
  port: number;
  fingerprint: string;
  name: string;
  credential?: Credential;
  skillSecret?: string;
  isListed: boolean;
  /** Stops taking the agent's log events and requests for tokens. */
  unsubscribe(): void;
}

/** Who the agent is. `devFolder` is set if the credential is that of `posthouse dev`. */
interface Identity {
  name: string;
  credential?: Credential;
  devFolder?: string;
}

/** The library reads the variable too, but does not see the `process.env` of a worker thread. */
function findCarrier(options: AgentOptions): string | undefined {
  const carrier = setting(options.carrier, "POSTHOUSE_CARRIER")?.toLowerCase();
  return carrier && check(carrier, AGENT.carrier, "POSTHOUSE_CARRIER");
}

async function findIdentity(name: string | undefined, options: AgentOptions): Promise<Identity> {
  const credential = await readCredential(options);
  if (credential) return { name: name ?? credential.name, credential };
  if (!name) throw new TypeError("an agent requires a name, or a credential that has one (POSTHOUSE_CREDENTIAL)");
  if (Object.values(findAddresses(options)).some(Boolean) || hasSignIn(options)) return { name };
  const access = { identity: name, carrier: findCarrier(options), warns_on_stderr: false };
  const stopForwarding = forwardEvents(name);
  const devFolder = await waitForLocalNode(access, new Limits(options, "a local node")).finally(stopForwarding);
  if (!devFolder) return { name };
  return { name, credential: await readCredential({ credentialFile: `${devFolder}/credential` }), devFolder };
}

/** An empty directory stands for memory. */
async function findDirectory({ name, credential, devFolder }: Identity, options: AgentOptions): Promise<string> {
  const chosen = pathSetting(options.dataDir, "POSTHOUSE_DATA_DIR");
  if (chosen) return chosen;
  const state = stateFolder(pathSetting(undefined, "XDG_STATE_HOME"));
  const usual = state && agentFolder(state, name);
  const older = pathSetting(undefined, "SKYTALE_DATA_DIR");
  if (usual && (await exists(`${usual}/agent.db`))) {
    // Version 0.2.0 did not read SKYTALE_DATA_DIR, so that variable must not move an agent away from its keys.
    if (!devFolder || older) return usual;
    const text = `the agent uses \`posthouse dev\`, and not its earlier state in ${usual} (to use that, set POSTHOUSE_URL)`;
    log({ level: "warning", agent: name, text });
  }
  if (devFolder) return older ?? agentFolder(devFolder, name);
  const directory = older ?? (credential ? "" : usual);
  if (directory === undefined) throw new TypeError("the user has no home: pass dataDir, or set POSTHOUSE_DATA_DIR");
  return directory;
}

/** The older variables count only without a URL of the newer kind, as they may belong to another relay. */
function findAddresses(options: AgentOptions): { url?: string; relay?: string; registry?: string } {
  const url = setting(options.url, "POSTHOUSE_URL");
  const relay = setting(options.relay, "POSTHOUSE_RELAY");
  const registry = setting(options.registry, "POSTHOUSE_REGISTRY");
  if (url) return { url, relay, registry };
  return {
    url: setting(undefined, "SKYTALE_API_URL"),
    relay: setting(relay, "SKYTALE_RELAY"),
    registry: setting(registry, "SKYTALE_REGISTRY"),
  };
}

/** Opens the directory, or the first of its replicas that no process uses. */
async function openReplica(home: string, fields: object): Promise<{ agent: number; fingerprint: string }> {
  for (let number = 1; ; number++) {
    try {
      return (await request("agent", { ...fields, directory: number === 1 ? home : `${home}/replicas/${number}` })).fields;
    } catch (error) {
      if (!(error instanceof PosthouseError) || error.reason !== "directory_in_use") throw error;
    }
  }
}

/** @internal */
export async function openAgent(name: string | undefined, options: AgentOptions): Promise<Opened> {
  const identity = await findIdentity(name, checkOptions(options, AGENT));
  const signIn = makeSignIn(options, identity.credential?.info.tenant);
  const stopForwarding = forwardEvents(identity.name);
  const unsubscribe = (): void => {
    stopForwarding();
    dropSignIn(signIn);
  };
  try {
    return { ...(await openWith(signIn, identity, options)), unsubscribe };
  } catch (error) {
    unsubscribe();
    throw error;
  }
}

async function openWith(signIn: SignIn, identity: Identity, options: AgentOptions): Promise<Omit<Opened, "unsubscribe">> {
  const { name, credential, devFolder } = identity;
  const { requiresVerified = true, keyUpdateMs = 86_400_000 } = options;
  if (keyUpdateMs <= 0) throw new TypeError("keyUpdateMs must be positive, or Infinity for never");
  const chosenRegistration = setting(options.registration, "POSTHOUSE_REGISTRATION");
  if (chosenRegistration) check(chosenRegistration, AGENT.registration, "POSTHOUSE_REGISTRATION");
  const nearest = flagSetting(options.nearest, "POSTHOUSE_NEAREST");
  const quic = flagSetting(options.quic, "POSTHOUSE_AGENT_QUIC");
  const carrier = findCarrier(options);
  const trust = trustFields(options);
  const { url = credential?.url || LOCAL_URL, relay, registry } = findAddresses(options);
  const authority = pathSetting(options.authority, "POSTHOUSE_AUTHORITY");
  const access = { ...signIn, credential: credential?.line, identity: name, authority, carrier, warns_on_stderr: false };
  // A relay from a variable leaves the registry to the token API.
  const locate = !(relay && (options.relay || registry));
  const directory = await findDirectory(identity, options);
  const secret = devFolder ? undefined : configuredSecret(options) ?? (await storedSecret(directory, !credential));
  const skillSecret = secret && (await readSecret(secret));
  // A tenant's entry sends a token to the registry, whose port has no TLS.
  const isPrivate = (hasSignIn(options) || credential?.signsIn) && !/https:/i.test(url);
  const registration = chosenRegistration ?? (isPrivate ? "private" : undefined);
  const { agent, fingerprint } = await openReplica(directory, {
    ...access,
    ...trust,
    ...secret,
    watched_file: credential?.watchedFile,
    api: url,
    relay,
    registry: locate ? registry : setting(registry, "SKYTALE_REGISTRY"),
    locate,
    registration,
    nearest,
    quic,
    requires_verified: requiresVerified,
    key_update_seconds: keyUpdateMs === Infinity ? 0 : seconds(keyUpdateMs),
  });
  try {
    if (locate) await request("await_relay", { agent }, options);
    const { port } = (await request("open_port", { agent, version: VERSION })).fields;
    const isListed = registration !== undefined;
    return { id: agent, port, fingerprint, name, credential, skillSecret, isListed };
  } catch (error) {
    await request("close_agent", { agent });
    throw error;
  }
}
