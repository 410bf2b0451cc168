// Writes numbers, sizes and times as text.

export const UNKNOWN = "–";

/** @param {number | null | undefined} value */
export const count = (value) =>
  value == null ? UNKNOWN : String(+value.toFixed(value < 10 ? 1 : 0)).replace(/\B(?=(\d{3})+$)/g, ",");

/** @param {number} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number | null | undefined} bytes */
export function size(bytes) {
  if (bytes == null) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${count(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} milliseconds since 1970 */
export const timestamp = (milliseconds) => new Date(milliseconds).toISOString().slice(0, 19).replace("T", " ");

/** @param {number} milliseconds since 1970 */
export const timeOfDay = (milliseconds) => timestamp(milliseconds).slice(11);

/**
 * Returns the unit that suits a duration, and its length in milliseconds.
 * @param {number} milliseconds @returns {[string, number]}
 */
export function timeUnit(milliseconds) {
  if (milliseconds < 1000) return ["ms", 1];
  if (milliseconds < 120_000) return ["s", 1000];
  return milliseconds < 7_200_000 ? ["min", 60_000] : ["h", 3_600_000];
}

/** @param {number | null | undefined} milliseconds */
export function duration(milliseconds) {
  if (milliseconds == null) return UNKNOWN;
  const [unit, length] = timeUnit(milliseconds);
  return `${count(Math.max(0, milliseconds) / length)} ${unit}`;
}

/** @param {number} part @param {number} whole */
export function percent(part, whole) {
  if (whole === 0) return UNKNOWN;
  return part > 0 && part < whole / 1000 ? "<0.1%" : `${count((100 * part) / whole)}%`;
}
