// The view of one skill: its diagnosis, figures, plots, workers, calls and record.
import { CallList } from "./calls.js";
import { breadcrumb, condition, heading } from "./catalogue.js";
import { bar } from "./charts.js";
import { advice, badge, card, copyable, html, multiline, noCard, note, table } from "./dom.js";
import { Feed } from "./feed.js";
import { UNKNOWN, count, duration, percent, plural, timeUnit } from "./format.js";
import { plot } from "./plot.js";

/**
 * @typedef {import("./catalogue.js").Period} Period
 * @typedef {{id: string, name: string, agent: string, version: string, region: string, state: string, slots: number,
 *   running: number, last_seen_ms: number, answered: number, errors: number, lost_leases: number}} Worker
 * @typedef {{time_ms: number, queue: import("./catalogue.js").Queue, period_ms: number, series: Period[], workers: Worker[],
 *   calls: import("./calls.js").Call[], more_calls: boolean, history_off: boolean, changes: string[],
 *   missing: import("./feed.js").Missing[]}} Skill
 * @typedef {{description: string, version: string, tags: string[], examples: string[], callers: string[],
 *   input_schema: string, output_schema: string, schema_error: string}} SkillRecord
 */

/** A record can have 256 KiB of schemas and seldom changes, so only every tenth refresh fetches it. */
const RECORD_REFRESHES = 10;
/** The plots cover the shorter time unless the node has older figures. */
const SHORT_PLOT_MS = 300_000;
const LONG_PLOT_MS = 900_000;
/** A period that has just begun is too short for a rate. */
const SHORTEST_PERIOD_MS = 3000;

/**
 * In the order of the table.
 * @type {Record<string, string>}
 */
const WORKER_TONES = {
  set_aside: "bad", silent: "bad", sick: "bad", joining: "warning", draining: "warning", healthy: "ok", gone: "muted",
};

/** @param {string} title @param {string} text @param {string} remedy @param {string} command */
const finding = (title, text, remedy = "", command = "") =>
  html("div", { "data-key": title }, html("h2", {}, title), html("p", { class: "finding" }, `${text}.`),
    html("p", { class: "advice" }, ...advice(remedy), ...(command ? [" ", ...copyable(command)] : [])));

/** @param {import("./catalogue.js").Queue} queue */
const failedJobs = ({ name, failed_jobs }) => (failed_jobs
  ? html("p", { class: "advice", "data-key": "failed jobs" }, `${plural(failed_jobs, "failed job")} can run again: `,
    ...copyable(`posthouse queue retry ${name} --failed`))
  : "");

/** @param {Skill} skill */
const changes = (skill) => (skill.changes?.length
  ? html("p", { class: "advice", "data-key": "changes" }, `In progress: ${skill.changes.join("; ")}.`)
  : "");

/** @param {import("./catalogue.js").Queue} queue */
function findings(queue) {
  const [, name] = condition(queue);
  if (queue.findings.length) return queue.findings.map((one) => finding(one.title, one.text, one.advice, one.command));
  if (!queue.recent) return [finding(name, "the queue's node runs an older version, which reports no outcomes or times")];
  return [finding(name, `${plural(queue.workers, "worker")}, and ${plural(queue.recent.finished, "call")} finished in the last 5 minutes`)];
}

/** @param {Skill} skill */
function figures({ queue }) {
  const { recent } = queue;
  /** @param {number | null | undefined} milliseconds */
  const longest = (milliseconds) => (milliseconds == null ? "" : `longest ${duration(milliseconds)}`);
  const remarks = [queue.oldest_ms && `oldest ${duration(queue.oldest_ms)}`, queue.asking && `${count(queue.asking)} asking`];
  const tiles = [
    ["Waiting", count(queue.waiting), remarks.filter(Boolean).join(", ")],
    ["Running", count(queue.running), `concurrency ${count(queue.slots)}`],
    ["Calls, 5 min", count(recent?.submitted), recent ? `${count(recent.finished)} finished` : ""],
    ["Errors, 5 min", recent ? percent(recent.errors, recent.finished) : UNKNOWN, recent ? plural(recent.errors, "call") : ""],
    ["Mean wait, 5 min", duration(recent?.wait_mean_ms), longest(recent?.wait_max_ms)],
    ["Mean run, 5 min", duration(recent?.run_mean_ms), longest(recent?.run_max_ms)],
  ];
  return html("dl", { id: "skill-figures" }, ...tiles.map(([name, value, remark]) =>
    html("div", { class: "card" }, html("dt", {}, name), html("dd", {}, value, html("small", {}, remark)))));
}

/** @param {Skill} skill */
function plots({ series, time_ms, period_ms: step, queue }) {
  if (!queue.recent) return noCard();
  const end = Math.ceil((time_ms - SHORTEST_PERIOD_MS) / step) * step;
  const span = series.some((period) => period.start_ms < end - SHORT_PLOT_MS) ? LONG_PLOT_MS - step : SHORT_PLOT_MS;
  const axis = { start: end - span, step, length: span / step };
  const byPlace = new Map(series.map((period) => [Math.round((period.start_ms - axis.start) / step), period]));
  const periods = Array.from({ length: axis.length }, (_, at) => byPlace.get(at));
  /** @param {string} name @param {string} tone @param {keyof Period} field */
  const rate = (name, tone, field) => ({
    name, tone,
    values: periods.map((period) => (period ? (1000 * Number(period[field])) / Math.min(step, time_ms - period.start_ms) : 0)),
  });
  /** @param {string} name @param {string} tone @param {keyof Period} field */
  const failures = (name, tone, field) => ({ name, tone, values: rate(name, tone, field).values.map((value) => value || null) });
  /** @param {keyof Period} mean @param {keyof Period} longest @param {string} empty */
  const latency = (mean, longest, empty) => {
    const [unit, length] = timeUnit(Math.max(...periods.map((period) => period?.[longest] ?? 0)));
    /** @param {keyof Period} field */
    const values = (field) => periods.map((period) => (period?.[field] == null ? null : Number(period[field]) / length));
    const lines = [{ name: "longest", tone: "zone2", values: values(longest) }, { name: "mean", tone: "zone1", values: values(mean) }];
    return plot("lines", axis, lines, ` ${unit}`, empty);
  };
  const calls = [rate("finished", "zone1", "finished"), rate("submitted", "accent", "submitted")];
  const errors = [
    failures("errors", "bad", "errors"), failures("unanswered", "zone5", "unanswered"),
    failures("retries", "zone4", "retries"), failures("lost leases", "zone2", "lost_leases"),
  ];
  return html("div", { id: "plots" },
    card("rate", "Rate", "calls a second; times in UTC", ...plot("lines", axis, calls, "/s", "")),
    card("errors", "Errors", "failures a second", ...plot("stack", axis, errors, "/s", "No errors")),
    card("waiting", "Time waiting", "for a worker", ...latency("wait_mean_ms", "wait_max_ms", "No attempt has started")),
    card("running", "Time running", "in a worker", ...latency("run_mean_ms", "run_max_ms", "No attempt has ended")));
}

/** @param {Skill} skill */
function workers({ workers, time_ms, queue }) {
  const order = Object.keys(WORKER_TONES);
  const sorted = [...workers].sort((a, b) => order.indexOf(a.state) - order.indexOf(b.state));
  const headings = ["Worker", "State", "Region", "Version", ">Concurrency in use", ">Answered", ">Errors", ">Lost leases", ">Last seen"];
  const list = table(headings, sorted, "No worker is reported.", (worker) => [
    html("strong", { "data-key": worker.id, title: worker.id }, worker.name || worker.agent || worker.id),
    badge(WORKER_TONES[worker.state] ?? "muted", worker.state.replace("_", " ")),
    worker.region || UNKNOWN, worker.version || UNKNOWN,
    worker.state === "gone" ? UNKNOWN : [`${count(worker.running)} of ${count(worker.slots)}`, bar(worker.running / worker.slots)],
    count(worker.answered), count(worker.errors), count(worker.lost_leases), `${duration(time_ms - worker.last_seen_ms)} ago`,
  ]);
  return card("workers", "Workers", queue.node && `of the queue on ${queue.node}`, list);
}

/** @param {Feed<SkillRecord>} feed */
function about(feed) {
  const record = feed.body;
  if (!record) {
    const unlisted = note("The catalogue has no record of this skill: it is unlisted, or no worker has served it.");
    return card("about", "About", "", feed.status === 404 ? unlisted : feed.statusNote());
  }
  /** @param {string} title @param {string[]} texts */
  const folded = (title, ...texts) => (texts.some(Boolean)
    ? html("details", {}, html("summary", {}, title), ...texts.map((text) => multiline("pre", { tabindex: 0 }, text)))
    : "");
  const callers = record.callers.includes("*") ? "all tenants" : record.callers.join(", ");
  const facts = [record.version && `version ${record.version}`, callers && `open to ${callers}`];
  return card("about", "About", facts.filter(Boolean).join(" · "), feed.statusNote(),
    record.description ? multiline("p", { class: "prose", dir: "auto" }, record.description) : note("The skill has no description."),
    html("p", { class: "tags" }, ...record.tags.map((tag) => badge("muted", tag))),
    folded("Input schema", record.input_schema), folded("Output schema", record.output_schema),
    folded("Examples", ...record.examples),
    record.schema_error && html("p", { class: "warning" }, `The schemas are missing: ${record.schema_error}.`));
}

export class SkillView {
  tab = "#skills";
  /** @type {Feed<Skill>} */
  #skill;
  /** @type {Feed<SkillRecord>} */
  #record;
  #calls;
  #refreshes = 0;

  /** @param {import("./feed.js").Source} source @param {string} name */
  constructor(source, name) {
    this.title = name;
    this.#skill = new Feed(source, "skill");
    this.#record = new Feed(source, "record");
    this.#calls = new CallList(source);
  }

  cards = [
    () => this.#heading(), () => this.#diagnosis(), this.#whenLoaded(figures), this.#whenLoaded(plots),
    this.#whenLoaded(workers), this.#whenLoaded((skill) => this.#calls.card(skill)),
    () => (this.#skill.body || this.#record.body ? about(this.#record) : noCard()),
  ];

  /** @type {Record<string, (value: string) => void>} */
  actions = {
    filter: (filter) => {
      this.#calls.choose(filter);
      this.refresh();
    },
  };

  refresh() {
    this.#skill.load({ name: this.title, calls: this.#calls.filter });
    this.#calls.refresh(this.#skill.body?.calls ?? []);
    if (this.#refreshes % RECORD_REFRESHES === 0 || this.#record.error) this.#record.load({ name: this.title });
    this.#refreshes += 1;
  }

  /** @param {(skill: Skill) => Element} build */
  #whenLoaded(build) {
    return () => (this.#skill.body ? build(this.#skill.body) : noCard());
  }

  #heading() {
    const [firstLine] = (this.#record.body?.description ?? "").trim().split(/[\r\n]/);
    return heading(html("div", {}, breadcrumb(this.title), html("p", { class: "excerpt" }, firstLine.slice(0, 200))));
  }

  #diagnosis() {
    const { body, error, status } = this.#skill;
    const [tone] = condition(body && !error && body.missing.length === 0 ? body.queue : null);
    const content = status === 404
      ? [finding("no such skill", "it has no queue, and no caller has recently asked for it")]
      : [this.#skill.statusNote(body?.missing), ...(body ? [...findings(body.queue), failedJobs(body.queue), changes(body)] : [])];
    return html("section", { id: "diagnosis", class: `card ${tone}`, "aria-label": "Diagnosis" }, ...content);
  }
}
