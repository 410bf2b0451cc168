// Signs in, polls the node and shows the chosen view.
import { TREND_SAMPLES } from "./charts.js";
import { pages, patch, visible } from "./dom.js";
import { VIEWS, plural, timestamp, total } from "./views.js";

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
  document.title = text ? `${text} · Posthouse` : "Posthouse";
}

/** @param {boolean} isSignedIn */
function showFrame(isSignedIn) {
  byId("sign-in").hidden = isSignedIn;
  for (const element of document.querySelectorAll(".private")) element.toggleAttribute("hidden", !isSignedIn);
}

/** Builds and lays out one card per task, which keeps the page responsive in a large cluster. */
async function render() {
  const rendering = ++renderings;
  const name = location.hash in VIEWS ? location.hash : "#cluster";
  for (const link of document.links) link.setAttribute("aria-current", String(link.hash === name));
  for (const [at, card] of VIEWS[name].entries()) {
    await sleep(0);
    if (!overview || rendering !== renderings) return;
    const wanted = card(overview, memory);
    if (view.children[at]) patch(view.children[at], wanted);
    else view.append(wanted);
    view.getBoundingClientRect();
  }
}

/** @param {import("./views.js").Overview} next */
function receive(next) {
  if (!overview) {
    stored("sessionStorage", "token", token);
    showFrame(true);
  }
  overview = next;
  /** @param {number[]} values @param {number | null} value */
  const extended = (values, value) => (value === null ? values : [...values, value].slice(-TREND_SAMPLES));
  memory.rates = extended(memory.rates, total(next, (report) => report.messages_per_second));
  memory.agreeing = extended(memory.agreeing, total(next, (report) => report.gossip && Number(report.gossip.agrees)));
  const troubles = next.checks.filter((line) => line.result !== "ok");
  if (troubles.some((line) => line.result === "bad")) showVerdict("bad", plural(troubles.length, "trouble"));
  else if (troubles.length) showVerdict("warning", plural(troubles.length, "warning"));
  else showVerdict("ok", "Healthy");
  say("source", [next.cluster, next.node, `${timestamp(next.time_ms).slice(11)} UTC`].filter(Boolean).join(" · "));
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
    const request = new AbortController();
    const timer = setTimeout(() => request.abort(), TIMEOUT_MS);
    const headers = { authorization: `Bearer ${token}` };
    const answer = await fetch("console/state", { headers, signal: request.signal }).catch(() => null);
    const body = await answer?.json().catch(() => null);
    clearTimeout(timer);
    if (own !== polls) return;
    if (!answer) showFailure("The node does not answer.");
    else if (answer.status === 403) signOut("The token is wrong or has expired. Make a new one and sign in again.");
    else if (answer.ok && body?.nodes) receive(body);
    else showFailure(`The node sent no overview (${body?.error ?? `HTTP ${answer.status}`}).`);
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
  if (target instanceof HTMLSelectElement) memory.linksFrom = target.value;
  pages.clear();
  render();
});
view.addEventListener("input", ({ target }) => {
  if (!(target instanceof HTMLInputElement)) return;
  memory.search = target.value;
  pages.clear();
  render();
});
addEventListener("hashchange", () => {
  view.replaceChildren();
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
