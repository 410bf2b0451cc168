import { Calls } from "./calls";
import { FoundSkill, nameOf, parseFound, SearchOptions, SkillPage, SkillTarget } from "./catalogue";
import { Channel } from "./channel";
import { CredentialInfo, followRenewals } from "./credential";
import { closedError, PosthouseError } from "./errors";
import { Mode } from "./frames";
import { CallHandle, CallOptions, SubmitOptions } from "./handle";
import { AgentOptions, openAgent, Opened } from "./home";
import { check, checkOptions, NONE, Rules, seconds, toBytes, WAIT, WaitOptions } from "./input";
import { Handle } from "./job";
import { JobOptions, JobPage, listJobs } from "./lists";
import { log } from "./log";
import { Invitation } from "./members";
import { checkSkill, SkillNames } from "./names";
import { Answer, backend, skipped } from "./native";
import { Port } from "./port";
import { STOP_SIGNAL } from "./runtime";
import { Server } from "./server";
import { Session } from "./session";
import { onSigterm } from "./sigterm";
import { Handler, Health, SkillOptions } from "./skill";
import { Limits, request } from "./waiting";
import { GRACE_MS } from "./worker";

/** The options of `Agent.serve`. */
export interface ServeOptions {
  /** Stops serving at once, without a grace period. */
  signal?: AbortSignal;
  /** Time that running handlers get after SIGTERM. Default: 10 s. */
  graceMs?: number;
}

/** The options of `Agent.discover`. */
export interface DiscoverOptions extends WaitOptions {
  /** Tags that the skill must have. */
  tags?: Readonly<Record<string, string>>;
  /** The largest number of results. Default: 100. */
  limit?: number;
}

/** An agent in the registry. A skill's tag `posthouse.queue` is the name to call. */
export interface FoundAgent {
  /** The agent's id in the registry. */
  peerId: string;
  /** The agent's name. */
  name: string;
  /** The description that the agent has registered. */
  description: string;
  /** The skills that the agent has registered. */
  skills: { id: string; description: string; tags: Record<string, string> }[];
  /** The relay at which the agent has registered. */
  relay: string;
}

/** An agent is `idle` until it needs the relay. It keeps trying while `disconnected` or `refused`. */
export interface ConnectionState {
  /** The state of the connection to the relay. */
  state: "idle" | "connecting" | "connected" | "disconnected" | "refused";
  /** The relay's address. */
  address: string;
  /** The cause of the last failure, or empty. */
  error: string;
  /** The error code of the last failure, or empty. */
  code: string;
  /** What carries the calls. It is empty until the agent has reached a node. */
  carrier: "" | "http2" | "http3" | "websocket";
}

/** Keeps TypeScript from inferring a type parameter, as `NoInfer` does from version 5.4. */
type Explicit<T> = [T][T extends unknown ? 0 : never];

const SEARCH: Rules<SearchOptions> = {
  ...WAIT,
  pattern: "text",
  tags: "tags",
  tenant: "text",
  limit: "count",
  pageToken: "text",
  includeRegistry: "flag",
};
const LOOKUP_MS = 30_000;
/** A skill works without the registry, so a silent one delays the start no longer than this. */
const REGISTRY_MS = 2_000;
/** `Health.reason` names at most so many skills. */
const NAMED_SKILLS = 10;

/**
 * An agent that calls skills, serves them, and talks in channels. A skill's name is `tenant/skill`, or `skill` in the agent's
 * own tenant. A request or a result is bytes, text or a value of JSON; a generator or an async iterable is sent in parts. Do
 * not modify a request until the call's promise has settled.
 *
 * A value that JSON would damage throws a `TypeError` that names its field. That applies to a `Map`, a `Set`, an `Error`, a
 * `RegExp`, a promise, a function, a symbol, nested bytes, `NaN`, `Infinity`, an invalid `Date`, and `undefined` in an array. A
 * field that is `undefined` is omitted, and an object with `toJSON` is sent as what that returns. An instance of a class is
 * sent as its public fields, and is refused if it has only methods, or if a getter returns the private field of its name.
 *
 * A `bigint` is sent as an integer if it is beyond `Number.MAX_SAFE_INTEGER`, and is refused otherwise. An integer arrives as a
 * `bigint` if a `number` would print other digits. A string with half a surrogate pair has no UTF-8, so a call sends it as
 * JSON, and a channel refuses it.
 *
 * If the WebAssembly module crashes, calls and `serve` reject with the code `internal`. Close the agents, and open them again.
 */
export class Agent {
  /** Identifies this process's key to other agents. */
  readonly fingerprint: string;
  /** The fingerprints of the skills that are served, by their full names. */
  readonly fingerprints: Map<string, string>;
  /** The public facts of the credential in use, if there is one. They change when the credential's file is renewed. */
  readonly credential?: CredentialInfo;
  /** Hidden from `console.log`: it has secrets. */
  readonly #opened: Opened;
  private readonly port: Port;
  private readonly names: SkillNames;
  private readonly calls: Calls;
  private readonly server: Server;
  private readonly channels = new Map<string, Channel>();
  private closing?: Promise<void>;

  private constructor(
    /** The agent's name: the one that it was given, else its credential's. */
    readonly name: string,
    opened: Opened,
  ) {
    if (!opened?.port) throw new TypeError("an agent is made by await Agent.open(name, options)");
    this.#opened = opened;
    this.fingerprint = opened.fingerprint;
    this.credential = opened.credential?.info;
    if (opened.credential?.watchedFile) {
      void followRenewals(opened.id, opened.credential, (credential) => Object.assign(this, { credential }));
    }
    this.port = new Port(opened.id, opened.port);
    this.names = new SkillNames(opened.id);
    this.calls = new Calls(opened.id, this.port, this.names);
    this.server = new Server(name, this.port, this.names, this.calls);
    this.fingerprints = this.server.fingerprints;
  }

  /**
   * Opens the agent, and looks for the relay. Call `close` when you are done with the agent. If the relay is down, the agent
   * opens within 5 s and keeps trying. Only an agent without any address or credential waits, up to 30 s, for `posthouse dev`.
   *
   * @param name The agent's name, which all its worker processes share. Default: the credential's.
   * @throws `PosthouseError` if the credential is invalid (`bad_credential`) or has expired (`credential_expired`), the key,
   *   the CA or the URL's scheme is wrong, or the directory cannot be opened.
   */
  static async open(name?: string, options: AgentOptions = NONE): Promise<Agent> {
    const opened = await openAgent(name === undefined ? name : check(name, "word", "an agent's name").trim(), options);
    if (skipped) log({ level: "info", agent: opened.name, text: `the agent runs on the WebAssembly module: ${skipped}` });
    return new Agent(opened.name, opened);
  }

  /** What a worker on another machine requires besides its API key. Throws if the agent has a credential in its place. */
  get skillSecret(): string {
    if (this.#opened.skillSecret) return this.#opened.skillSecret;
    const remedy = "give its workers the credential";
    throw new PosthouseError(`runtime error: an agent with a credential has no skill secret (${remedy})`, "bad_request", remedy);
  }

  /** The state of each skill, and the reason if one is not being served. */
  get health(): Health {
    const skills = this.server.health();
    const unserved = Object.entries(skills).filter(([, { state }]) => state !== "serving");
    const end = this.closing ? "the agent is closed" : this.port.failure?.message;
    const reasons = end ? [end] : unserved.map(([name, { reason }]) => `${name}: ${reason}`);
    if (reasons.length > NAMED_SKILLS) reasons.splice(NAMED_SKILLS, Infinity, `and ${reasons.length - NAMED_SKILLS} more`);
    return { isHealthy: reasons.length === 0, reason: reasons.join("; "), skills, backend };
  }

  /** Whether all skills are being served, for a readiness probe. `health` says why not. */
  get isHealthy(): boolean {
    return this.health.isHealthy;
  }

  /**
   * Calls a skill, and waits for its result. Inside a handler, a call without a key inherits the deadline and the
   * cancellation of the handler's call.
   *
   * @param skill `tenant/skill`, `skill` in the agent's own tenant, or a result of `search`.
   * @param input Bytes, text or a value of JSON. A generator or an async iterable is sent in parts.
   * @returns The result, or the array of its parts if the handler yields. Nothing checks that it is a `Result`.
   * @throws `PosthouseError` if the handler has thrown (`call_failed`), the attempts are used up (`dead_letter`), the request
   *   does not fit the schema (`invalid_request`), or the deadline or the wait has passed (`timeout`).
   */
  async call<Result = unknown>(skill: SkillTarget, input?: unknown, options: CallOptions = NONE): Promise<Result> {
    return (await this.calls.call(Mode.Collect, nameOf(skill), input, options)).whole();
  }

  /**
   * Calls a skill, and reads its result part by part. The call begins with the loop, and leaving the loop cancels it.
   *
   * @param skill `tenant/skill`, `skill` in the agent's own tenant, or a result of `search`.
   * @param input Bytes, text or a value of JSON. A generator or an async iterable is sent in parts.
   * @throws `PosthouseError` as for `call`, or if a later attempt has yielded other parts (`stream_diverged`).
   */
  async *stream<Part = unknown>(skill: SkillTarget, input?: unknown, options: CallOptions = NONE): AsyncIterableIterator<Part> {
    yield* (await this.calls.call(Mode.Stream, nameOf(skill), input, options)).parts<Part>();
  }

  /**
   * Stores a call at the relay, where it goes on without this program.
   *
   * @param skill `tenant/skill`, `skill` in the agent's own tenant, or a result of `search`.
   * @param input Bytes, text or a value of JSON. A generator or an async iterable is sent in parts.
   * @returns The call's handle, once the relay has stored the request.
   * @throws `PosthouseError` if the wait has passed (`timeout`). The call may be stored, so repeat it with the error's `key`.
   */
  async submit<Result = unknown>(
    skill: SkillTarget,
    input?: unknown,
    options: SubmitOptions = NONE,
  ): Promise<CallHandle<Result>> {
    return this.calls.submit(nameOf(skill), input, options);
  }

  /** The handle of the call that an agent of this name has made with this key, and for this user. It does not ask the relay. */
  handle<Result = unknown>(skill: SkillTarget, key: string, options: { user?: string } = NONE): CallHandle<Result> {
    const { user } = checkOptions(options, { user: "word" });
    return new Handle(this.calls, nameOf(skill), check(key, "word", "key"), user);
  }

  /**
   * Lists the calls with a key that this agent has made to a skill, from any process, while they are stored. Waits 30 s for the
   * relay by default.
   *
   * @param skill `tenant/skill`, `skill` in the agent's own tenant, or a result of `search`.
   * @returns One page of jobs. It lacks those that an SDK before 0.5.0 has submitted.
   * @throws `PosthouseError` if the limit or the page token is invalid (`bad_request`), or the relay is older than 0.5.0
   *   (`unimplemented`).
   */
  async jobs<Result = unknown>(skill: SkillTarget, options: JobOptions = NONE): Promise<JobPage<Result>> {
    return listJobs(this.calls, nameOf(skill), options);
  }

  /** Begins a session, whose calls all run at one worker: the one with this address, else the one that gets the first call. */
  session(options: { worker?: string } = NONE): Session {
    return new Session(this.calls, checkOptions(options, { worker: "address" }).worker);
  }

  /** Cancels the call with this key and user unless it has ended, and resolves to whether the relay had it. */
  async cancel(skill: SkillTarget, key: string, options: WaitOptions & { user?: string } = NONE): Promise<boolean> {
    const { signal, timeoutMs, user } = checkOptions(options, { ...WAIT, user: "word" });
    return this.handle(skill, key, { user }).cancel({ signal, waitMs: timeoutMs });
  }

  /**
   * Adds a skill, which the next `start` or `serve` begins to serve. `Output` is the type of the result, or of each part.
   * Defining a skill again replaces it, also while it is served: the running handlers then get 10 s to finish.
   */
  skill<Input = unknown, Output = unknown, State = unknown>(
    name: string,
    handler: Handler<Input, Explicit<Output>, State>,
    options: SkillOptions<State> = NONE,
  ): this {
    this.server.add(name, handler as Handler, options as SkillOptions);
    return this;
  }

  /** Begins to serve the skills, and resolves once calls can come, also after an outage. If it rejects, none is served. */
  async start(options: WaitOptions = NONE): Promise<void> {
    const limits = this.limits(checkOptions(options, WAIT), "start");
    if (this.closing) throw closedError();
    if (!(await this.server.start(limits)) || !this.#opened.isListed) return;
    const skills = this.server.listing();
    if (skills.length === 0) return;
    await this.request("register", { skills, optional: true }, { timeoutMs: REGISTRY_MS }).catch((error) => {
      const text = `its skills can be called, but the registry does not list them: ${error}`;
      log({ level: "warning", agent: this.name, text });
    });
  }

  /**
   * Serves until the agent is closed, or has drained after a SIGTERM for which the program has no listener. Rejects when a
   * skill fails, or the signal aborts: then handlers get no grace. After such a SIGTERM the program has 10 s to end.
   *
   * The process exits with the status 143 if it still runs then, or if its event loop stays blocked throughout the grace
   * period. On the WebAssembly module, only Deno with `--allow-run` can stop a blocked process, so elsewhere the supervisor has
   * to kill it. In a worker thread, which gets no signals, call `close` yourself.
   */
  async serve(options: ServeOptions = NONE): Promise<void> {
    const { signal, graceMs = GRACE_MS } = checkOptions(options, { signal: "signal", graceMs: "time" });
    const unlisten = onSigterm(graceMs, () => {
      log({ level: "info", agent: this.name, text: `the agent drains after ${STOP_SIGNAL}, for at most ${graceMs} ms` });
      void this.server.stop(graceMs);
    });
    try {
      await this.start({ signal });
      await this.limits({ signal }, "serve").wait(this.server.ended());
    } finally {
      unlisten();
      await this.server.abort();
    }
  }

  /**
   * Finds the listed skills that this agent may call, by any of the words in their names, descriptions and examples. Without
   * words it lists them. Own and verified skills come first, by relevance. Waits 30 s for the relay by default.
   */
  async search(words = "", options: SearchOptions = NONE): Promise<SkillPage> {
    check(words, "text", "words");
    const { signal, timeoutMs = LOOKUP_MS, pageToken, includeRegistry, ...filters } = checkOptions(options, SEARCH);
    const query = { words, ...filters, page_token: pageToken, include_registry: includeRegistry };
    const { fields } = await this.request("search", query, { signal, timeoutMs });
    return {
      skills: fields.skills.map(parseFound),
      nextPageToken: fields.next_page_token ?? undefined,
      ...(fields.incomplete ? { incomplete: fields.incomplete } : {}),
    };
  }

  /** Resolves to one skill with its schemas. Rejects with `not_found` if it is unlisted or this agent may not call it. */
  async describe(skill: SkillTarget, options: WaitOptions = NONE): Promise<FoundSkill> {
    const { signal, timeoutMs = LOOKUP_MS } = checkOptions(options, WAIT);
    return parseFound((await this.request("describe", { name: checkSkill(nameOf(skill)) }, { signal, timeoutMs })).fields);
  }

  /** Finds agents with this skill and all these tags. */
  async discover(skill: string, options: DiscoverOptions = NONE): Promise<FoundAgent[]> {
    const { tags, limit, signal, timeoutMs = LOOKUP_MS } = checkOptions(options, { ...WAIT, tags: "tags", limit: "count" });
    check(skill, "word", "skill");
    const { fields } = await this.request("discover", { skill, tags, limit }, { signal, timeoutMs });
    return fields.agents.map(({ peer_id: peerId, ...rest }: { peer_id: string }) => ({ peerId, ...rest }));
  }

  /** Pins the key of another agent as verified. The fingerprint must not come by way of the relay. */
  async trust(name: string, tenant: string, fingerprint: string): Promise<void> {
    const fields = { name, tenant, fingerprint };
    for (const [field, value] of Object.entries(fields)) check(value, "word", field);
    await this.request("trust", fields);
  }

  /** Trusts `tenant` or `tenant@cluster` by the fingerprint of its root, which must not come by way of the relay. */
  async trustTenant(tenant: string, fingerprint: string): Promise<void> {
    check(fingerprint, "word", "fingerprint");
    await this.request("trust_tenant", { tenant: check(tenant, "word", "tenant").trim(), fingerprint });
  }

  /** Withdraws trust from a root, a credential, a skill or a key. An agent without a directory forgets this when it is closed. */
  async distrust(fingerprint: string): Promise<void> {
    await this.request("distrust", { fingerprint: check(fingerprint, "word", "fingerprint") });
  }

  /** Pins one of a worker's `fingerprints`. Without this, the first one that the relay shows is pinned. */
  async trustSkill(skill: string, fingerprint: string, options: WaitOptions = NONE): Promise<void> {
    check(fingerprint, "word", "fingerprint");
    const limits = new Limits(checkOptions(options, WAIT), "trustSkill", this.#opened.id, LOOKUP_MS);
    await this.request("trust_skill", { skill: await limits.wait(this.names.resolve(skill)), fingerprint });
  }

  /** Resolves to the state of the agent's connection to the relay. */
  async connectionState(): Promise<ConnectionState> {
    return (await this.request("connection", {})).fields;
  }

  /** Creates a channel, or reopens it. `replace` starts the channel's group over, which cuts off the members. */
  async createChannel(name: string, options: WaitOptions & { replace?: boolean } = NONE): Promise<Channel> {
    const { replace } = checkOptions(options, { ...WAIT, replace: "flag" });
    return this.enter("create", name, { replace }, options);
  }

  /** Reopens a channel that this agent is a member of. For any other channel, it rejects with the code `not_found`. */
  async openChannel(name: string, options: WaitOptions = NONE): Promise<Channel> {
    return this.enter("open", name, {}, checkOptions(options, WAIT));
  }

  /** Joins by an invitation or a plain token, within 60 s by default. Resolves at once for a member. */
  async joinChannel(name: string, invitation: Invitation | string, options: WaitOptions = NONE): Promise<Channel> {
    const { signal, timeoutMs = 60_000 } = checkOptions(options, WAIT);
    const isPlain = typeof invitation === "string";
    const token = check(isPlain ? invitation : invitation?.token, "word", "the invitation's token");
    const secret = isPlain ? undefined : check(invitation.secret, "word", "the invitation's secret").trim();
    // The library ends this wait itself and says why; the extra second is for its answer.
    return this.enter("join", name, { token, secret, timeout: seconds(timeoutMs) }, { signal, timeoutMs: timeoutMs + 1000 });
  }

  /** Makes an MLS key package, which another agent passes to `Channel.addMember`. */
  async keyPackage(): Promise<Uint8Array> {
    return (await this.request("key_package", {})).data;
  }

  /** Joins a channel with the Welcome that `Channel.addMember` has returned to another agent. */
  async joinWithWelcome(name: string, welcome: Uint8Array, options: WaitOptions = NONE): Promise<Channel> {
    return this.enter("welcome", name, {}, checkOptions(options, WAIT), toBytes(welcome, "welcome"));
  }

  /** The channels that this agent stores, open or not. */
  async channelNames(): Promise<string[]> {
    return (await this.request("channels", {})).fields.channels.sort();
  }

  /**
   * Waits `graceMs` (10 s) for running handlers, whose calls then go to other workers. Gives those handlers 5 s to clean up, runs
   * the stop hooks, and closes the channels. Rejects if a posted message is not confirmed; the agent is closed even then.
   * A second `close` waits for the first, and its `graceMs` can shorten the grace period.
   */
  async close(options: { graceMs?: number } = NONE): Promise<void> {
    const { graceMs } = checkOptions(options, { graceMs: "time" });
    if (!this.closing) return (this.closing = this.shutDown(graceMs ?? GRACE_MS));
    if (graceMs !== undefined) await this.server.stop(graceMs);
    await Promise.allSettled([this.closing]);
  }

  private async shutDown(graceMs: number): Promise<void> {
    await this.server.stop(graceMs);
    const closed = await Promise.allSettled([...this.channels.values()].map((channel) => channel.close()));
    this.port.flush();
    await this.request("close_agent", {}).finally(() => {
      this.port.close();
      this.#opened.unsubscribe();
    });
    for (const one of closed) if (one.status === "rejected") throw one.reason;
  }

  /** An open channel has one object, whichever method has opened it. */
  private async enter(method: string, name: string, more: object, options: WaitOptions, data?: Uint8Array): Promise<Channel> {
    const before = this.channels.get(check(name, "word", "a channel's name"));
    if (before?.isClosed) await before.close();
    const { fields } = await this.request(method, { name, ...more }, options, data);
    const known = this.channels.get(fields.name);
    // Numbers grow: a lower one is the late answer to an earlier request.
    if (known && known.id >= fields.channel) return known;
    const channel: Channel = new Channel(this.port, this.#opened.id, this.name, fields.channel, fields.name, () => {
      if (this.channels.get(channel.name) === channel) this.channels.delete(channel.name);
    });
    this.channels.set(channel.name, channel);
    await known?.close({ timeoutMs: 0 }).catch((error) => {
      log({ level: "warning", agent: this.name, text: `messages posted to ${name} before the rejoin are not confirmed`, error });
    });
    return channel;
  }

  private limits(options: WaitOptions, what: string): Limits {
    return new Limits(options, what, this.#opened.id);
  }

  private request(method: string, fields: object, options?: WaitOptions, data?: Uint8Array): Promise<Answer> {
    return request(method, { agent: this.#opened.id, ...fields }, options, data);
  }
}
