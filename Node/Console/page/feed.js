// Fetches the data of a view that the overview does not have.
import { html } from "./dom.js";

/**
 * @typedef {{status: number, body: any}} Answer its status is 0 if the node has not answered
 * @typedef {{ask: (path: string) => Promise<Answer>, render: () => void}} Source
 * @typedef {{node: string, why: string}} Missing
 */

/**
 * The latest answer of one route. It has one request under way at most, however fast the operator types.
 * @template Body
 */
export class Feed {
  /**
   * The last good answer, which outlasts a passing failure of the same request.
   * @type {Body | null}
   */
  body = null;
  error = "";
  status = 0;
  #source;
  #route;
  #wanted = "";
  #answered = "";
  #isBusy = false;

  /** @param {Source} source @param {string} route */
  constructor(source, route) {
    this.#source = source;
    this.#route = route;
  }

  /** Whether the answer belongs to the latest parameters. */
  get isCurrent() {
    return this.#answered === this.#wanted;
  }

  /** @param {Record<string, string>} parameters */
  async load(parameters) {
    this.#wanted = `${this.#route}?${String(new URLSearchParams(parameters)).replaceAll("+", "%20")}`;
    if (this.#isBusy) return;
    this.#isBusy = true;
    let path;
    let answer;
    do {
      path = this.#wanted;
      answer = await this.#source.ask(path);
    } while (path !== this.#wanted);
    this.#isBusy = false;
    this.#receive(answer);
    this.#answered = path;
    this.#source.render();
  }

  /** @param {Answer} answer */
  #receive({ status, body }) {
    this.status = status;
    if (status === 200 && body) {
      this.body = body;
      this.error = "";
      return;
    }
    this.error = body?.error ?? (status ? `HTTP ${status}` : "The node does not answer");
    if (!this.isCurrent || status === 404) this.body = null;
  }

  /**
   * Says why the data is absent, outdated or incomplete.
   * @param {Missing[]} missing the nodes that have given no answer
   */
  statusNote(missing = []) {
    const lines = missing.map(({ node, why }) => `The data of ${node} is missing: ${why}.`);
    if (this.error) lines.unshift(this.body ? `${this.error}. The data shown is outdated.` : `${this.error}.`);
    if (lines.length) return html("p", { role: "status", class: "warning" }, lines.join(" "));
    return html("p", this.body ? { hidden: "" } : { class: "muted" }, "Loading…");
  }
}
