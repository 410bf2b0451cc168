// Where an agent's credential is, and what it says. Only the library reads it.

import { pathSetting, setting } from "./input";
import { Answer, answerOf, begin } from "./native";
import { request } from "./waiting";

export interface TrustOptions {
  /**
   * A credential's line. Default: `POSTHOUSE_CREDENTIAL`. It supplies the name, the URL, the CAs and the key, unless an option
   * or a variable does. Without an address, a key and a credential, the agent uses the credential of `posthouse dev`.
   */
  credential?: string;
  /** A file with that line, whose renewals the agent adopts. Default: `POSTHOUSE_CREDENTIAL_FILE`. */
  credentialFile?: string;
  /** The fingerprints of other tenants' roots, by `tenant` or `tenant@cluster`. They add to `POSTHOUSE_TRUSTED_ROOTS`. */
  trustedRoots?: Readonly<Record<string, string>>;
  /** Fingerprints that verify nobody. They add to `POSTHOUSE_DISTRUSTED`. */
  distrusted?: readonly string[];
  /**
   * Time after its deadline in which a call may still start. Default: `POSTHOUSE_CALL_REPLAY_WINDOW`, else the maximum of 7
   * days.
   */
  replayWindowMs?: number;
}

/** The public facts of a credential. */
export interface CredentialInfo {
  /** The tenant that the credential belongs to. */
  tenant: string;
  /** The agent's name, or a prefix and `*`. */
  agent: string;
  /** The skills that the agent may serve: names, or prefixes and `*`. */
  skills: string[];
  /** Identifies this credential, as for `distrust`. A renewed credential has another one. */
  fingerprint: string;
  /** What other tenants pass to `trustTenant`. */
  rootFingerprint: string;
  /** The generation of the credential's secrets, which each rotation raises. */
  generation: number;
  /** When the credential expires. */
  expires: Date;
}

/** @internal `name`, `url` and `watchedFile` may be empty. */
export interface Credential {
  line: string;
  info: CredentialInfo;
  name: string;
  url: string;
  signsIn: boolean;
  watchedFile: string;
}

/** @internal Reads the credential of the options, else that of the variables. */
export async function readCredential(options: TrustOptions): Promise<Credential | undefined> {
  const isGiven = options.credential || options.credentialFile;
  const line = isGiven ? options.credential : setting(undefined, "POSTHOUSE_CREDENTIAL");
  const file = isGiven ? pathSetting(options.credentialFile) : pathSetting(undefined, "POSTHOUSE_CREDENTIAL_FILE");
  if (!line && !file) {
    if ((process.env.POSTHOUSE_CREDENTIAL ?? process.env.POSTHOUSE_CREDENTIAL_FILE) === undefined) return undefined;
    // A secret that failed to load must not switch verification off.
    throw new TypeError("POSTHOUSE_CREDENTIAL or POSTHOUSE_CREDENTIAL_FILE is blank: fill it in, or unset it");
  }
  const { fields, data } = await request("credential", { credential: line, credential_file: file });
  const { identity: name, url, signs_in: signsIn, watched_file: watchedFile } = fields;
  return { line: data.toString(), info: infoOf(fields), name, url, signsIn, watchedFile };
}

function infoOf(fields: Answer["fields"]): CredentialInfo {
  const { tenant, agent, skills, fingerprint, root_fingerprint: rootFingerprint, generation } = fields;
  return { tenant, agent, skills, fingerprint, rootFingerprint, generation, expires: new Date(fields.expires * 1000) };
}

/** @internal Reports each renewal until the agent closes. The wait does not keep the process alive. */
export async function followRenewals(agent: number, first: Credential, report: (info: CredentialInfo) => void): Promise<void> {
  let after = first.info.fingerprint;
  try {
    for (;;) {
      const { fields } = await answerOf(begin("current_credential", { agent, after }));
      after = fields.fingerprint;
      report(infoOf(fields));
    }
  } catch {
    // The agent has closed.
  }
}

/** @internal The options and their variables as the library takes them. It uses a tenant's last entry. */
export function trustFields({ trustedRoots = {}, distrusted = [], replayWindowMs }: TrustOptions): object {
  const entries = Object.entries(trustedRoots).map(([tenant, root]) => `${tenant}=${root}`);
  return {
    trusted_roots: [setting(undefined, "POSTHOUSE_TRUSTED_ROOTS"), ...entries].join(),
    distrusted: [setting(undefined, "POSTHOUSE_DISTRUSTED"), ...distrusted].join(),
    replay_window: replaySeconds(replayWindowMs),
  };
}

function replaySeconds(givenMs?: number): number | undefined {
  const chosen = givenMs === undefined ? setting(undefined, "POSTHOUSE_CALL_REPLAY_WINDOW") : givenMs / 1000;
  if (chosen === undefined) return undefined;
  if (Number.isFinite(Number(chosen))) return Number(chosen);
  throw new TypeError(`${givenMs === undefined ? "POSTHOUSE_CALL_REPLAY_WINDOW" : "replayWindowMs"} must be a finite number`);
}
