// Draws time series with axes. Positions are percentages, so that text has the same size at every width.
import { legend } from "./charts.js";
import { svg } from "./dom.js";
import { UNKNOWN, timeOfDay } from "./format.js";

/**
 * @typedef {{name: string, tone: string, values: (number | null)[]}} Series one value for each period; null leaves a gap
 * @typedef {{start: number, step: number, length: number}} Periods `start` and `step` are milliseconds
 */

/**
 * Returns a round number that is at least `value`, and whose half is round too.
 * @param {number} value
 */
function roundUp(value) {
  if (value <= 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 3, 4, 6, 8].find((factor) => factor * power >= value) ?? 10);
}

/** @param {Periods} periods */
function timeAxis({ start, step, length }) {
  const span = step * length;
  const gap = span > 300_000 ? 180_000 : 60_000;
  const marks = [];
  for (let time = Math.ceil(start / gap) * gap; time <= start + span; time += gap) {
    const x = `${(100 * (time - start)) / span}%`;
    marks.push(svg("line", { x1: x, x2: x, y2: "104%" }));
    marks.push(svg("text", { x, y: "100%", dy: 14, "text-anchor": "middle" }, timeOfDay(time).slice(0, 5)));
  }
  return svg("g", {}, ...marks);
}

/** @param {Series} series @param {number} top */
function line({ tone, values }, top) {
  let stroke = "";
  let dots = "";
  for (const [at, value] of values.entries()) {
    if (value === null) continue;
    const point = `${at + 0.5} ${100 - (100 * value) / top}`;
    stroke += `${values[at - 1] == null ? "M" : "L"}${point}`;
    if (values[at - 1] == null && values[at + 1] == null) dots += `M${point}h0.001`;
  }
  return svg("g", { class: tone }, svg("path", { d: stroke }), svg("path", { class: "dots", d: dots }));
}

/** @param {Series[]} series @param {number} at */
const sumAt = (series, at) => series.reduce((sum, { values }) => sum + (values[at] ?? 0), 0);

/** @param {Series} series @param {Series[]} below @param {number} top */
function columns({ tone, values }, below, top) {
  const shapes = values.map((value, at) =>
    (value ? `M${at + 0.1} ${100 - (100 * sumAt(below, at)) / top}h0.8v${(-100 * value) / top}h-0.8z` : ""));
  return svg("path", { class: `columns ${tone}`, d: shapes.join("") });
}

/**
 * Returns a plot and its legend.
 * @param {"lines" | "stack"} kind @param {Periods} periods @param {Series[]} series
 * @param {string} unit follows each number @param {string} empty the text of a plot without values
 */
export function plot(kind, periods, series, unit, empty) {
  /** @param {number | null} value */
  const written = (value) => {
    if (value === null) return UNKNOWN;
    return value >= 1000 ? `${+(value / 1000).toPrecision(3)}k${unit}` : `${+value.toPrecision(3)}${unit}`;
  };
  const places = [...Array(periods.length).keys()];
  const peaks = series.map(({ values }) => Math.max(...values.map(Number)));
  const top = roundUp(Math.max(...(kind === "stack" ? places.map((at) => sumAt(series, at)) : peaks)));
  const isEmpty = series.every(({ values }) => values.every((value) => value === null));
  const valueAxis = [0, 50, 100].flatMap((y) => [
    svg("line", { x2: "100%", y1: `${y}%`, y2: `${y}%` }),
    svg("text", { x: -6, y: `${y}%`, "text-anchor": "end" }, written(top * (1 - y / 100))),
  ]);
  const shapes = series.map((one, at) => (kind === "stack" ? columns(one, series.slice(0, at), top) : line(one, top)));
  const tips = places.map((at) => svg("rect", { x: at, width: 1, height: 100 }, svg("title", {},
    `${timeOfDay(periods.start + at * periods.step)} UTC: ${series.map((one) => `${one.name} ${written(one.values[at])}`).join(", ")}`)));
  const label = isEmpty ? empty : series.map(({ name }, at) => `${name}: at most ${written(peaks[at])}`).join("; ");
  return [
    svg("svg", { class: "plot", role: "img", "aria-label": label }, ...valueAxis, timeAxis(periods),
      svg("svg", { viewBox: `0 0 ${periods.length} 100`, preserveAspectRatio: "none" }, ...shapes, ...tips),
      isEmpty ? svg("text", { x: "50%", y: "25%", "text-anchor": "middle" }, empty) : ""),
    legend(series.map(({ tone, name }) => [tone, name])),
  ];
}
