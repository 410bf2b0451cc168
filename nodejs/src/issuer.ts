// Signing in with an issuer's token: from a file, or from a function that the library asks for each renewal.

import { resolve } from "node:path";
import { isMainThread } from "node:worker_threads";
import { describe } from "./errors";
import { check, pathSetting, setting } from "./input";
import { answerOf, begin } from "./native";
import { request } from "./waiting";

export type TokenSource = () => string | Promise<string>;

/** An agent signs in with one of `apiKey`, `tokenFile` and `token`. */
export interface CredentialOptions {
  /** Else `POSTHOUSE_API_KEY`. */
  apiKey?: string;
  /** A file with an issuer's token, which is read for each renewal; else, without an API key, `POSTHOUSE_TOKEN_FILE`. */
  tokenFile?: string;
  /** Returns an issuer's token for each renewal. In the main thread only. */
  token?: TokenSource;
  /** The tenant that trusts the issuer; else `POSTHOUSE_TENANT`. */
  tenant?: string;
}

/** A credential as the library takes it. */
export interface Credential {
  api_key?: string;
  tenant?: string;
  token_file?: string;
  token_source?: number;
}

const sources = new Map<number | undefined, TokenSource>();
let lastSource = 0;

/** `dropCredential` must follow. */
export function makeCredential(options: CredentialOptions): Credential {
  const { token } = options;
  const given = [setting(options.apiKey), setting(options.tokenFile), token].filter(Boolean).length;
  if (given > 1) throw new TypeError("pass only one of apiKey, tokenFile and token");
  const key = given ? setting(options.apiKey) : setting(undefined, "POSTHOUSE_API_KEY", "SKYTALE_API_KEY");
  const file = pathSetting(options.tokenFile, "POSTHOUSE_TOKEN_FILE") ?? "";
  if (key || !(file || token)) return { api_key: key };
  const tenant = setting(options.tenant, "POSTHOUSE_TENANT");
  if (!tenant) throw new TypeError("an issuer's token requires tenant or POSTHOUSE_TENANT, the tenant that trusts the issuer");
  if (!token) {
    // An error about a missing file would put the token into the log.
    if (/^eyJ[^.]*\.[^.]*\.[^.]*$/.test(file)) throw new TypeError("tokenFile must be a path, not the token");
    return { tenant, token_file: resolve(file) };
  }
  // The library has one queue of requests for the whole process.
  if (!isMainThread) throw new TypeError("token works in the main thread only: pass tokenFile");
  sources.set(++lastSource, token);
  if (lastSource === 1) void serveRequests();
  return { tenant, token_source: lastSource };
}

export function dropCredential(credential: Credential): void {
  sources.delete(credential.token_source);
}

async function serveRequests(): Promise<void> {
  for (;;) (await answerOf(begin("token_requests", {}))).fields.events.forEach(answer);
}

async function answer(event: { source: number; request: number }): Promise<void> {
  let fields;
  try {
    fields = { token: check(await sources.get(event.source)?.(), "word", "the token") };
  } catch (error) {
    fields = { error: describe(error) };
  }
  await request("token_answer", { request: event.request, ...fields });
}
