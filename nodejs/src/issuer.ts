// Signing in with an issuer's token: from a file, or from a function that the library asks for each renewal.

import { randomInt } from "node:crypto";
import { resolve } from "node:path";
import { isMainThread } from "node:worker_threads";
import { describe } from "./errors";
import { Feed } from "./feed";
import { check, pathSetting, setting } from "./input";
import { request } from "./waiting";

/** Returns a fresh token of an issuer, such as an OIDC provider. */
export type TokenSource = () => string | Promise<string>;

/** An agent signs in with one of `apiKey`, `tokenFile` and `token`. */
export interface CredentialOptions {
  /** The tenant's API key. Default: `POSTHOUSE_API_KEY`. */
  apiKey?: string;
  /** A file with an issuer's token, which is read for each renewal; else, without an API key, `POSTHOUSE_TOKEN_FILE`. */
  tokenFile?: string;
  /** Returns an issuer's token for each renewal. In the main thread only. */
  token?: TokenSource;
  /** The tenant that trusts the issuer. Default: `POSTHOUSE_TENANT`, else the credential's. */
  tenant?: string;
}

/** A key or a token as the library takes it. */
export interface SignIn {
  api_key?: string;
  tenant?: string;
  token_file?: string;
  token_source?: number;
}

interface TokenRequest {
  source: number;
  request: number;
}

const requests = new Feed("token_requests", (event: TokenRequest) => event.source);
const unsubscribers = new WeakMap<SignIn, () => void>();

/** Whether an option or a variable gives a key or a token. */
export function hasSignIn({ apiKey, tokenFile, token }: CredentialOptions): boolean {
  return Boolean(token ?? setting(apiKey, "POSTHOUSE_API_KEY", "SKYTALE_API_KEY") ?? setting(tokenFile, "POSTHOUSE_TOKEN_FILE"));
}

/** `dropSignIn` must follow. */
export function makeSignIn(options: CredentialOptions, knownTenant?: string): SignIn {
  const { token } = options;
  const given = [setting(options.apiKey), setting(options.tokenFile), token].filter(Boolean).length;
  if (given > 1) throw new TypeError("pass only one of apiKey, tokenFile and token");
  const key = given ? setting(options.apiKey) : setting(undefined, "POSTHOUSE_API_KEY", "SKYTALE_API_KEY");
  const file = pathSetting(options.tokenFile, "POSTHOUSE_TOKEN_FILE") ?? "";
  if (key || !(file || token)) return { api_key: key };
  const tenant = setting(options.tenant, "POSTHOUSE_TENANT") ?? knownTenant;
  if (!tenant) throw new TypeError("an issuer's token requires tenant or POSTHOUSE_TENANT, the tenant that trusts the issuer");
  if (!token) {
    // An error about a missing file would put the token into the log.
    if (/^eyJ[^.]*\.[^.]*\.[^.]*$/.test(file)) throw new TypeError("tokenFile must be a path, not the token");
    return { tenant, token_file: resolve(file) };
  }
  // The library has one queue of requests for the whole process, so a busy thread would delay the sign-in of the others.
  if (!isMainThread) throw new TypeError("token works in the main thread only: pass tokenFile");
  // Another copy of the package would count the same numbers.
  const signIn = { tenant, token_source: randomInt(1, 2 ** 48) };
  const unsubscribe = requests.subscribe(signIn.token_source, (event) => void answer(event, token));
  unsubscribers.set(signIn, unsubscribe);
  return signIn;
}

export function dropSignIn(signIn: SignIn): void {
  unsubscribers.get(signIn)?.();
}

async function answer(event: TokenRequest, token: TokenSource): Promise<void> {
  let fields;
  try {
    fields = { token: check(await token(), "word", "the token") };
  } catch (error) {
    fields = { error: describe(error) };
  }
  await request("token_answer", { request: event.request, ...fields });
}
