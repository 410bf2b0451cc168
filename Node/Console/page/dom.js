// Builds and updates elements. Strings only ever become text nodes and attribute values.

/** @typedef {Node | string} Child */
/** @typedef {Record<string, string | number>} Attributes */

/**
 * Spells out control and direction characters, which can disguise a name.
 * @param {string} text
 */
export const visible = (text) =>
  text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (found) => `\\u{${found.codePointAt(0)?.toString(16)}}`);

/** @type {(namespace: string) => (tag: string, attributes?: Attributes, ...children: Child[]) => Element} */
const builder = (namespace) => (tag, attributes = {}, ...children) => {
  const element = document.createElementNS(namespace, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children.map((child) => (typeof child === "string" ? visible(child) : child)));
  return element;
};
export const html = builder("http://www.w3.org/1999/xhtml");
export const svg = builder("http://www.w3.org/2000/svg");

/**
 * Makes `shown` equal to `wanted` in place, which preserves focus, selection, scrolling and open details.
 * @param {ChildNode} shown @param {ChildNode} wanted
 */
export function patch(shown, wanted) {
  if (shown.isEqualNode(wanted)) return;
  if (!(shown instanceof Element && wanted instanceof Element) || shown.tagName !== wanted.tagName) {
    shown.replaceWith(wanted);
    return;
  }
  for (const name of shown.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) shown.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  patchChildren(shown, wanted);
}

/**
 * @template Item, Key
 * @param {Iterable<Item>} items @param {(item: Item) => Key} key @returns {Map<Key, Item[]>}
 */
export function grouped(items, key) {
  const groups = new Map();
  for (const item of items) {
    if (!groups.has(key(item))) groups.set(key(item), []);
    groups.get(key(item)).push(item);
  }
  return groups;
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute("data-key") : null);

/**
 * Pairs children by their `data-key`, and the others by their order, so that a row keeps its element when it moves.
 * @param {Element} shown @param {Element} wanted
 */
function patchChildren(shown, wanted) {
  const unused = grouped(shown.childNodes, keyOf);
  const pairs = [...wanted.childNodes].map((child) => [unused.get(keyOf(child))?.shift() ?? child, child]);
  for (const extra of [...unused.values()].flat()) extra.remove();
  let next = shown.firstChild;
  for (const [node] of pairs) {
    // An element that is moved loses the focus, so the others move around it.
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else shown.insertBefore(node, next);
  }
  for (const [node, child] of pairs) if (node !== child) patch(node, child);
}

/**
 * Builds an element for a user's text of several lines. Line breaks, tabs, and the joiners that emoji and some scripts
 * require are not spelled out.
 * @param {string} tag @param {Attributes} attributes @param {string} text
 */
export const multiline = (tag, attributes, text) =>
  html(tag, attributes, new Text(text.replace(/\r\n?/g, "\n").replace(/[^\n\t\u200c\u200d]+/g, visible)));

/** @param {string} text @returns {Child[]} */
export const copyable = (text) => [
  html("code", {}, text),
  navigator.clipboard ? html("button", { "data-copy": visible(text), "aria-label": `Copy ${text}` }, "Copy") : "",
];

/**
 * Sets off the commands in a piece of advice, each with a button that copies it.
 * @param {string} text
 */
export const advice = (text) =>
  text.split(/\b((?:posthoused?|systemctl|journalctl|timedatectl) [^,;()]*[^,;() ])/)
    .flatMap((part, at) => (at % 2 === 0 ? [part] : copyable(part)));

/**
 * Builds a row of buttons, one of which is pressed. A click runs the view's `action` with the button's value.
 * @param {string} label @param {string} action @param {string} chosen @param {string[][]} options pairs of value and text
 */
export const choices = (label, action, chosen, options) =>
  html("div", { class: "choices", role: "group", "aria-label": label }, ...options.map(([value, text]) =>
    html("button", { "data-key": value, "data-action": action, value, "aria-pressed": `${value === chosen}` }, text)));

/** Holds the place of a card that has nothing to show. */
export const noCard = () => html("section", { hidden: "" });

/** @param {string} tone @param {string} text */
export const badge = (tone, text) => html("span", { class: `badge ${tone}` }, text);

/** @param {string} text */
export const note = (text) => html("p", { class: "muted" }, text);

/** @param {string} id @param {string} title @param {Child} subtitle @param {Child[]} body */
export const card = (id, title, subtitle, ...body) =>
  html("section", { id, class: "card", "aria-label": title },
    html("div", { class: "title" }, html("h2", {}, title), html("span", {}, subtitle)), ...body);

const PAGE_ROWS = 10;

/**
 * The chosen page of each table, by the table's headings.
 * @type {Map<string, number>}
 */
export const pages = new Map();

/**
 * Returns the chosen page of a list, and the buttons that turn it.
 * @template Item
 * @param {string} key the list's name in `pages` @param {Item[]} items
 */
export function paged(key, items) {
  const last = Math.max(0, Math.ceil(items.length / PAGE_ROWS) - 1);
  const page = Math.min(pages.get(key) ?? 0, last);
  const first = page * PAGE_ROWS;
  const rows = items.slice(first, first + PAGE_ROWS);
  /** @param {string} label @param {number} to */
  const turn = (label, to) => html("button", { "data-table": key, "data-page": to, "aria-disabled": `${to === page}` }, label);
  const pager = last === 0 ? "" : html("p", { class: "pager" }, `${first + 1}–${first + rows.length} of ${items.length}`,
    turn("Previous", Math.max(0, page - 1)), turn("Next", Math.min(last, page + 1)));
  return { rows, pager };
}

/**
 * Builds a table of all rows. A heading that starts with ">" aligns its column to the right. A row has the `data-key` of
 * the first element in it.
 * @param {string[]} headings @param {(Child | Child[])[][]} rows
 */
export function wholeTable(headings, rows) {
  const labels = headings.map((heading) => heading.replace(/^>/, ""));
  const aligned = headings.map((heading) => ({ class: heading.startsWith(">") ? "right" : "" }));
  /** @param {Child | Child[]} content @param {number} at */
  const cell = (content, at) => {
    const element = html("td", { ...aligned[at], "data-label": labels[at] }, ...[content].flat());
    if (typeof content === "string" && content.length > 24) element.setAttribute("title", visible(content));
    return element;
  };
  /** @param {(Child | Child[])[]} cells */
  const row = (cells) => {
    const [first] = cells.flat();
    const key = typeof first === "string" ? null : keyOf(first);
    return html("tr", key ? { "data-key": key } : {}, ...cells.map(cell));
  };
  return html("div", { class: "scroll" }, html("table", {},
    html("thead", {}, html("tr", {}, ...labels.map((label, at) => html("th", { scope: "col", ...aligned[at] }, label)))),
    html("tbody", {}, ...rows.map(row))));
}

/**
 * Builds one page of a table.
 * @template Item
 * @param {string[]} headings as for `wholeTable` @param {Item[]} items
 * @param {string} empty the text for a table without items
 * @param {(item: Item) => (Child | Child[])[]} cells
 */
export function table(headings, items, empty, cells) {
  if (items.length === 0) return note(empty);
  const { rows, pager } = paged(headings.join(), items);
  return html("div", {}, wholeTable(headings, rows.map(cells)), pager);
}
