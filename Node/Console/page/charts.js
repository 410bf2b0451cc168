// Draws the ring, the link matrix, bars and trends as SVG.
import { html, svg } from "./dom.js";

/** Samples that a trend shows. */
export const TREND_SAMPLES = 60;

/** @param {number} share from 0 to 1 @param {string} tone */
export const bar = (share, tone = "accent") =>
  svg("svg", { class: `bar ${tone}`, "aria-hidden": "true" },
    svg("rect", { width: `${Math.min(100, Math.round(100 * share) || 0)}%`, height: "100%" }));

/** @param {string} tone */
export const swatch = (tone) => html("span", { class: `swatch ${tone}` });

/** @param {string[][]} entries pairs of tone and meaning */
export const legend = (entries) =>
  html("p", { class: "legend" }, ...entries.map(([tone, text]) => html("span", {}, swatch(tone), text)));

/** @param {number[]} values oldest first @param {string} label */
export function trend(values, label) {
  const top = Math.max(1, ...values);
  const width = Math.max(1, values.length - 1);
  const points = values.map((value, at) => `${at},${(98 - (90 * value) / top).toFixed(1)}`).join(" ");
  return svg("svg",
    { class: "trend", viewBox: `0 0 ${width} 100`, preserveAspectRatio: "none", role: "img", "aria-label": label },
    svg("title", {}, label),
    svg("polygon", { points: `0,100 ${points} ${values.length - 1},100` }), svg("polyline", { points }));
}

/**
 * Draws one arc for each node, as long as its share of the slots, and inside it the share of replicas in sync.
 * @param {{name: string, share: number, tone: string, inSync: number | null}[]} parts
 * @param {string} figure @param {string} caption
 */
export function ring(parts, figure, caption) {
  /** @type {(radius: number, width: number, from: number, length: number, tone: string, title: string) => Element} */
  const arc = (radius, width, from, length, tone, title) =>
    svg("circle", {
      class: `arc ${tone}`, r: radius, pathLength: 1, "stroke-width": width, "stroke-dasharray": `${length} 2`,
      transform: `rotate(${360 * from - 90})`,
    }, svg("title", {}, title));
  const shapes = [];
  let from = 0;
  for (const { name, share, tone, inSync } of parts) {
    const length = share - Math.min(0.006, share / 5);
    shapes.push(arc(88, 22, from, length, tone, name));
    if (inSync !== null) {
      const title = `${name}: ${Math.floor(100 * inSync)}% of replicas are in sync`;
      if (inSync < 1) shapes.push(arc(70, 5, from, length, "warning", title));
      shapes.push(arc(70, 5, from, length * inSync, "ok", title));
    }
    if (share > 0.06) {
      const angle = 2 * Math.PI * (from + share / 2);
      shapes.push(svg("text", { x: 124 * Math.sin(angle), y: -113 * Math.cos(angle) }, shortened(name)));
    }
    from += share;
  }
  return svg("svg", { class: "chart", viewBox: "-150 -122 300 244", role: "img", "aria-label": `${figure} ${caption}` },
    ...shapes, svg("text", { class: "large", y: -8 }, figure), svg("text", { class: "muted", y: 16 }, caption));
}

/**
 * Keeps the end of a long name, where the names of nodes tend to differ.
 * @param {string} name
 */
const shortened = (name) => (name.length > 7 ? `…${name.slice(-6)}` : name);

/**
 * Draws a square for each pair of nodes, with one path for each tone.
 * @param {string[]} names @param {(from: number, to: number) => string} toneOf
 */
export function matrix(names, toneOf) {
  const step = 240 / names.length;
  const side = (step - Math.min(3, step / 6)).toFixed(1);
  /** @type {Record<string, string>} */
  const paths = {};
  for (const from of names.keys()) {
    for (const to of names.keys()) {
      if (from === to) continue;
      const tone = toneOf(from, to);
      paths[tone] = `${paths[tone] ?? ""}M${(to * step).toFixed(1)} ${(from * step).toFixed(1)}h${side}v${side}h-${side}z`;
    }
  }
  const labels = names.length > 6 ? [] : names.map((name, at) =>
    svg("text", { x: (at + 0.5) * step, y: (at + 0.5) * step }, shortened(name)));
  return svg("svg", { class: "chart", viewBox: "0 0 240 240", role: "img", "aria-label": "The state of every link" },
    ...Object.entries(paths).map(([tone, d]) => svg("path", { class: tone, d })), ...labels);
}
