// Shows calls: a timeline, a skill's list of calls, and the view of one call.
import { breadcrumb, heading, skillLink } from "./catalogue.js";
import { badge, card, choices, copyable, html, note, paged, pages, svg } from "./dom.js";
import { Feed } from "./feed.js";
import { UNKNOWN, count, duration, plural, timeOfDay, timestamp } from "./format.js";

/**
 * @typedef {{time_ms: number, kind: string, text: string}} CallEvent
 * @typedef {{id: string, skill: string, caller: string, worker: string, state: string, is_open: boolean, reason: string,
 *   attempts: number, submitted_ms: number, seen_ms: number, waited_ms: number, ran_ms: number, events: CallEvent[],
 *   omitted_events: number}} Call
 * @typedef {{calls: Call[], missing: import("./feed.js").Missing[]}} Lookup
 */

const HEADINGS = ["Call", "State", "Submitted, UTC", "Caller", "Worker", "Attempts", "Waited", "Ran"];
const FILTERS = [["", "all"], ...["open", "running", "asking", "failed", "slow", "dead"].map((state) => [state, state])];

/** @type {Record<string, string>} */
const STATE_TONES = {
  succeeded: "ok", running: "accent", waiting: "warning", unsent: "warning", errored: "bad", refused: "bad", expired: "bad",
  dead: "bad", aborted: "bad", unserved: "bad",
};

/** @param {Call} call */
const stateBadge = ({ state }) => badge(STATE_TONES[state] ?? "muted", state);

/**
 * Returns the tone and the name of the time between an event and the next one.
 * @param {Call} call @param {number} at
 */
function phase({ events, state, is_open }, at) {
  const next = events[at + 1]?.kind;
  if (events[at].kind === "finished" || (!next && !is_open)) return null;
  if (events[at].kind !== "leased") return ["zone5", next ? "waited" : "waiting"];
  if (!next) return ["accent", "running"];
  if (next === "lease_lost") return ["bad", "lost after"];
  if (next === "retried") return ["bad", "ran"];
  return [(at + 2 === events.length && !is_open && STATE_TONES[state]) || "accent", "ran"];
}

/**
 * Lists a call's events, each with a bar for the time until the next.
 * @param {Call} call
 */
function timeline(call) {
  const times = call.events.map((event) => event.time_ms);
  if (call.is_open) times.push(call.seen_ms);
  const start = Math.min(...times);
  const whole = Math.max(...times) - start || 1;
  const steps = call.events.map(({ time_ms, text }, at) => {
    const step = html("li", {},
      html("time", { class: "muted" }, new Date(time_ms).toISOString().slice(11, 23)), html("span", {}, text));
    const [tone, name] = phase(call, at) ?? [];
    if (!tone) {
      step.append(html("span"));
      return step;
    }
    const length = times[at + 1] - time_ms;
    const x = `${Math.min(99, (100 * (time_ms - start)) / whole)}%`;
    step.append(
      svg("svg", { class: `span ${tone}`, "aria-hidden": "true" },
        svg("rect", { x, width: `${Math.max(1, (100 * length) / whole)}%`, height: "100%" })),
      html("span", { class: "muted" }, `${name} ${duration(length)}`));
    return step;
  });
  const remarks = [
    call.reason && `Reason: ${call.reason}.`,
    call.state === "errored" && "The handler's error is encrypted: the caller and the worker have its text.",
    call.omitted_events && `The history leaves out ${plural(call.omitted_events, "event")}.`,
    steps.length === 0 && "The node has no events of this call.",
  ];
  return html("div", { class: "timeline" },
    html("p", {}, ...copyable(call.id), " ", html("a", { href: `#calls/${call.id}` }, "Permalink"),
      html("span", { class: "muted" }, ` · from ${call.caller || "an anonymous caller"} at ${timestamp(call.submitted_ms)} UTC`)),
    html("ul", { "aria-label": "Timeline" }, ...steps), note(remarks.filter(Boolean).join(" ")));
}

/** @param {Call} call */
function row(call) {
  const cells = [
    call.id.slice(0, 8), stateBadge(call), timeOfDay(call.submitted_ms), call.caller || UNKNOWN, call.worker || UNKNOWN,
    count(call.attempts), duration(call.waited_ms), call.worker || call.ran_ms ? duration(call.ran_ms) : UNKNOWN,
  ];
  return html("details", { class: "call", "data-key": call.id },
    html("summary", {}, ...cells.map((cell, at) => html("span", { "data-label": HEADINGS[at] }, cell))), timeline(call));
}

const openedRows = () => [...document.querySelectorAll("#calls details[open]")];

/** A skill's recent calls. While the operator reads the list, it is held: its rows are updated, but none comes or goes. */
export class CallList {
  filter = "";
  #source;
  /** @type {Call[]} */
  #shown = [];
  /**
   * The lookups of opened, unfinished calls that newer calls have pushed out of the node's answer.
   * @type {Map<string, Feed<Lookup>>}
   */
  #followed = new Map();

  /** @param {import("./feed.js").Source} source */
  constructor(source) {
    this.#source = source;
  }

  /** @param {string} filter */
  choose(filter) {
    this.filter = filter;
    pages.delete("calls");
    for (const opened of openedRows()) opened.removeAttribute("open");
  }

  /** @param {Call[]} latest */
  refresh(latest) {
    const opened = openedRows().map((element) => element.getAttribute("data-key"));
    const absent = this.#shown.filter(({ id, is_open }) => is_open && opened.includes(id) && !latest.some((call) => call.id === id));
    this.#followed = new Map(absent.map(({ id }) => [id, this.#followed.get(id) ?? new Feed(this.#source, "call")]));
    for (const [id, feed] of this.#followed) feed.load({ id });
  }

  /** @param {{calls: Call[], more_calls: boolean, history_off: boolean}} answer */
  card({ calls, more_calls, history_off }) {
    const isHeld = pages.get("calls") || document.querySelector("#calls details[open], #calls summary:focus-visible");
    const known = [...calls, ...[...this.#followed.values()].flatMap((feed) => feed.body?.calls ?? [])];
    /** @param {Call} old */
    const updated = (old) => known.find(({ id, skill }) => id === old.id && skill === old.skill) ?? old;
    this.#shown = isHeld ? this.#shown.map(updated) : calls;
    const { rows, pager } = paged("calls", this.#shown);
    const extent = more_calls ? `the newest ${calls.length}` : "newest first";
    return card("calls", "Recent calls", isHeld ? "held while you read" : extent,
      choices("Calls", "filter", this.filter, FILTERS),
      history_off ? note("Calls that have ended are not stored, because queues.history is 0.") : "",
      rows.length
        ? html("div", { class: "call-headings", "aria-hidden": "true" }, ...HEADINGS.map((text) => html("span", {}, text)))
        : note(`The history has no ${this.filter} calls.`),
      html("div", {}, ...rows.map(row)), pager);
  }
}

/** The view of one call, which is found by its id alone. */
export class CallView {
  tab = "#skills";
  #id;
  /** @type {Feed<Lookup>} */
  #lookup;

  /** @param {import("./feed.js").Source} source @param {string} id */
  constructor(source, id) {
    this.title = `Call ${id.slice(0, 8)}`;
    this.#id = id;
    this.#lookup = new Feed(source, "call");
  }

  cards = [() => heading(breadcrumb(this.title)), () => this.#card()];

  refresh() {
    this.#lookup.load({ id: this.#id });
  }

  #card() {
    const { body } = this.#lookup;
    const calls = (body?.calls ?? []).map((call) => html("div", {},
      html("p", {}, stateBadge(call), " ", skillLink(call.skill),
        ` · ${plural(call.attempts, "attempt")}, waited ${duration(call.waited_ms)}, ran ${duration(call.ran_ms)}`),
      timeline(call)));
    const absent = "No call with this id was found. The history is bounded, and a node that restarts loses it.";
    return card("call", "Timeline", "UTC", this.#lookup.statusNote(body?.missing), ...calls, body && !calls.length ? note(absent) : "");
  }
}
