// Signs in, polls the node and shows the chosen view.
import { CallView } from "./calls.js";
import { CatalogueView } from "./catalogue.js";
import { TREND_SAMPLES } from "./charts.js";
import { pages, patch, visible } from "./dom.js";
import { plural, timeOfDay, timestamp } from "./format.js";
import { SkillView } from "./skill.js";
import { VIEWS, total } from "./views.js";

/**
 * @typedef {object} View what one address shows
 * @property {string} tab the address of its link in the header
 * @property {import("./views.js").Card[]} cards
 * @property {string} [title]
 * @property {string} [subject] the id of a card that is still to be scrolled into view
 * @property {() => void} [refresh] requests the data that the overview lacks
 * @property {Record<string, (value: string) => void>} [actions] by the `data-action` of its buttons and fields
 */

const POLL_MS = 2000;
const TIMEOUT_MS = 8000;

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const view = byId("view");
const tokenField = /** @type {HTMLInputElement} */ (byId("token"));

/**
 * Reads a stored value, after writing `value` if one is given. Returns "" where the browser blocks storage.
 * @param {"sessionStorage" | "localStorage"} storage @param {string} key @param {string} [value]
 */
function stored(storage, key, value) {
  try {
    if (value !== undefined) window[storage].setItem(`posthouse-${key}`, value);
    return window[storage].getItem(`posthouse-${key}`) ?? "";
  } catch {
    return "";
  }
}

let token = stored("sessionStorage", "token");
/** @type {import("./views.js").Overview | null} */
let overview = null;
/** @type {import("./views.js").Memory} */
const memory = { rates: [], agreeing: [], linksFrom: "", search: "" };
/** @type {View | null} */
let current = null;
let isPaused = false;
// A newer poll or rendering ends the older one.
let polls = 0;
let renderings = 0;

/** @param {number} milliseconds */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/**
 * Sets a text only if it differs, so that screen readers do not repeat it.
 * @param {string} id @param {string} text
 */
function say(id, text) {
  if (byId(id).textContent !== visible(text)) byId(id).textContent = visible(text);
}

/** @param {string} tone @param {string} text */
function showVerdict(tone, text) {
  byId("verdict").className = `badge ${tone}`;
  say("verdict", text);
  showTitle();
}

function showTitle() {
  document.title = visible([current?.title, byId("verdict").textContent, "Posthouse"].filter(Boolean).join(" · "));
}

/** @param {string} path @returns {Promise<import("./feed.js").Answer>} */
async function ask(path) {
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(), TIMEOUT_MS);
  const options = { headers: { authorization: `Bearer ${token}` }, signal: request.signal };
  const answer = await fetch(`console/${path}`, options).catch(() => null);
  const body = await answer?.json().catch(() => null);
  clearTimeout(timer);
  return { status: answer?.status ?? 0, body };
}

/**
 * Leaves a malformed escape as it is, for the node to refuse.
 * @param {string} text
 */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** @param {string} hash @returns {View} */
function viewAt(hash) {
  const [, tab, mark, rest] = hash.match(/^([^/?]*)(.?)(.*)/) ?? [];
  const source = { ask, render };
  if (tab === "#skills" && mark === "/" && rest) return new SkillView(source, decoded(rest));
  if (tab === "#skills") return new CatalogueView(source, new URLSearchParams(rest));
  if (tab === "#calls") return new CallView(source, decoded(rest));
  return tab in VIEWS ? { tab, cards: VIEWS[tab], subject: rest.split("/")[0] } : viewAt("#cluster");
}

/** @param {boolean} isSignedIn */
function showFrame(isSignedIn) {
  byId("sign-in").hidden = isSignedIn;
  for (const element of document.querySelectorAll(".private")) element.toggleAttribute("hidden", !isSignedIn);
}

/** Builds and lays out one card per task, which keeps the page responsive in a large cluster. */
async function render() {
  const rendering = ++renderings;
  if (!current) return;
  for (const link of document.querySelectorAll("nav a")) {
    link.setAttribute("aria-current", String(link.getAttribute("href") === current.tab));
  }
  for (const [at, card] of current.cards.entries()) {
    await sleep(0);
    if (!overview || rendering !== renderings) return;
    const wanted = card(overview, memory);
    if (view.children[at]) patch(view.children[at], wanted);
    else view.append(wanted);
    view.getBoundingClientRect();
  }
  if (current?.subject) {
    document.getElementById(current.subject)?.scrollIntoView();
    current.subject = "";
  }
}

/** @param {import("./views.js").Overview} next */
function receive(next) {
  if (!overview) {
    stored("sessionStorage", "token", token);
    showFrame(true);
  }
  overview = next;
  current ??= viewAt(location.hash);
  current.refresh?.();
  /** @param {number[]} values @param {number | null} value */
  const extended = (values, value) => (value === null ? values : [...values, value].slice(-TREND_SAMPLES));
  memory.rates = extended(memory.rates, total(next, (report) => report.messages_per_second));
  memory.agreeing = extended(memory.agreeing, total(next, (report) => report.gossip && Number(report.gossip.agrees)));
  const problems = next.checks.filter((line) => line.result !== "ok");
  if (problems.some((line) => line.result === "bad")) showVerdict("bad", plural(problems.length, "problem"));
  else if (problems.length) showVerdict("warning", plural(problems.length, "warning"));
  else showVerdict("ok", "Healthy");
  say("source", [next.cluster, next.node, `${timeOfDay(next.time_ms)} UTC`].filter(Boolean).join(" · "));
  say("alert", "");
  view.classList.remove("stale");
  render();
}

/** @param {string} reason */
function showFailure(reason) {
  say("alert", `${reason} Retrying.${overview ? ` The figures below are from ${timestamp(overview.time_ms)} UTC.` : ""}`);
  showVerdict("bad", "No connection");
  view.classList.add("stale");
}

/** Asks for the overview until the operator signs out, pauses or hides the tab. */
async function poll() {
  const own = ++polls;
  while (own === polls && token && !isPaused && !document.hidden) {
    const { status, body } = await ask("state");
    if (own !== polls) return;
    if (status === 0) showFailure("The node does not answer.");
    else if (status === 403) signOut("The token is wrong or has expired. Make a new one and sign in again.");
    else if (status === 200 && body?.nodes) receive(body);
    else showFailure(`The node sent no overview (${body?.error ?? `HTTP ${status}`}).`);
    await sleep(POLL_MS);
  }
}

/** @param {boolean} paused */
function setPaused(paused) {
  isPaused = paused;
  say("pause", paused ? "Resume" : "Pause");
  if (paused) showVerdict("muted", "Paused");
  poll();
}

/**
 * Forgets the token and all figures.
 * @param {string} reason
 */
function signOut(reason) {
  token = stored("sessionStorage", "token", "");
  overview = null;
  current = null;
  Object.assign(memory, { rates: [], agreeing: [] });
  setPaused(false);
  view.replaceChildren();
  showVerdict("", "");
  say("source", "");
  say("alert", reason);
  showFrame(false);
  tokenField.focus();
}

/** @param {string} theme */
function setTheme(theme) {
  document.documentElement.dataset.theme = theme;
  stored("localStorage", "theme", theme);
  say("theme", `Theme: ${theme}`);
}

byId("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  token = tokenField.value.trim();
  tokenField.value = "";
  if (/^pha_\w+$/.test(token)) poll();
  else signOut("That is not an admin token. Admin tokens are one word that starts with pha_.");
});
byId("sign-out").addEventListener("click", () => signOut(""));
byId("pause").addEventListener("click", () => setPaused(!isPaused));
byId("theme").addEventListener("click", () => {
  const { theme } = document.documentElement.dataset;
  setTheme(theme === "auto" ? "dark" : theme === "dark" ? "light" : "auto");
});
view.addEventListener("click", async ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.dataset.copy) return;
  target.textContent = await navigator.clipboard.writeText(target.dataset.copy).then(() => "Copied", () => "Not copied");
});
view.addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.dataset.table) return;
  pages.set(target.dataset.table, Number(target.dataset.page));
  render();
});
view.addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLSelectElement)) return;
  memory.linksFrom = target.value;
  pages.clear();
  render();
});
view.addEventListener("input", ({ target }) => {
  if (!(target instanceof HTMLInputElement) || target.form) return;
  if (target.dataset.action) current?.actions?.[target.dataset.action](target.value);
  else memory.search = target.value;
  pages.clear();
  render();
});
view.addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLButtonElement) || !target.dataset.action || target.ariaDisabled === "true") return;
  current?.actions?.[target.dataset.action](target.value);
  render();
});
view.addEventListener("submit", (event) => {
  event.preventDefault();
  const text = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("id")).trim();
  // A whole log line may be pasted.
  location.hash = `calls/${text.toLowerCase().match(/\b[0-9a-f]{32}\b/)?.[0] ?? text.slice(0, 80)}`;
});
view.addEventListener("toggle", render, { capture: true });
addEventListener("hashchange", () => {
  if (!overview) return;
  if (view.contains(document.activeElement)) view.focus({ preventScroll: true });
  view.replaceChildren();
  scrollTo(0, 0);
  pages.clear();
  current = viewAt(location.hash);
  current.refresh?.();
  showTitle();
  render();
});
document.addEventListener("visibilitychange", poll);

byId("insecure").hidden = isSecureContext;
setTheme(stored("localStorage", "theme") || "auto");
if (token) {
  showFrame(true);
  poll();
} else {
  signOut("");
}
