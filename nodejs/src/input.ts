// Checks what programs pass. The library takes a field of a wrong type as absent, which could switch a check off.

import { homeFolder, isWindows } from "./runtime";

/** Limits a wait. */
export interface WaitOptions {
  /** Aborts the wait. The promise then rejects with the signal's reason. */
  signal?: AbortSignal;
  /** Rejects with the code `timeout` after this time; `Infinity`: never. */
  timeoutMs?: number;
}

/** A NUL separates the fields of a frame, and a lone surrogate has no UTF-8. */
function isText(value: unknown): value is string {
  return typeof value === "string" && !/[\0\p{Surrogate}]/u.test(value);
}

function isWord(value: unknown): boolean {
  return isText(value) && value.trim() !== "";
}

/** The name of a built-in class. Unlike `instanceof`, it holds for a value from another realm, such as a sandbox of Jest. */
export function classOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return classOf(value) === "Object";
}

/** Called as a predicate, a class of errors would match everything or throw. */
function isErrorFilter(value: unknown): boolean {
  if (Array.isArray(value)) return value.every((type) => typeof type === "function" && type.prototype);
  return typeof value === "function" && !(value.prototype && "message" in value.prototype);
}

function isBetween(value: unknown, least: number, most: number): boolean {
  return typeof value === "number" && value >= least && value <= most;
}

type Kind =
  | "text" | "word" | "words" | "tags" | "flag" | "count" | "time" | "period" | "factor" | "signal" | "function" | "filter"
  | "object" | "array" | "limit" | "attempts" | "rate" | "address" | "any";
/** A kind of value, or the values that are allowed. */
type Rule = Kind | readonly string[];
export type Rules<T> = { readonly [name in keyof T]-?: Rule };

const KINDS: Record<Kind, [string, (value: unknown) => boolean]> = {
  text: ["a string of Unicode without NUL", isText],
  word: ["a string of Unicode without NUL, and not blank", isWord],
  words: ["an array of strings", (value) => Array.isArray(value) && value.every(isWord)],
  tags: ["an object of strings", (value) => isRecord(value) && Object.entries(value).flat().every(isText)],
  flag: ["true or false", (value) => typeof value === "boolean"],
  count: ["a whole number, 0 or more", (value) => Number.isSafeInteger(value) && (value as number) >= 0],
  limit: ["a whole number from 1 to 2147483647", (value) => Number.isInteger(value) && isBetween(value, 1, 2 ** 31 - 1)],
  attempts: ["a whole number from 1 to 100", (value) => Number.isInteger(value) && isBetween(value, 1, 100)],
  rate: ["a number from 0.00001 to 100000", (value) => isBetween(value, 0.000_01, 100_000)],
  address: ["an address of 16 hexadecimal digits", (value) => typeof value === "string" && /^[\da-f]{16}$/.test(value)],
  time: ["a number of milliseconds", (value) => typeof value === "number" && !Number.isNaN(value)],
  period: ["a positive number of milliseconds", (value) => typeof value === "number" && value > 0],
  factor: ["a number from 1 to 100", (value) => isBetween(value, 1, 100)],
  filter: ["an array of error classes, or a predicate", isErrorFilter],
  object: ["an object", isRecord],
  array: ["an array", Array.isArray],
  any: ["any value", () => true],
  signal: ["an AbortSignal", (value) => typeof (value as AbortSignal | null)?.throwIfAborted === "function"],
  function: ["a function", (value) => typeof value === "function"],
};

export const WAIT: Rules<WaitOptions> = { signal: "signal", timeoutMs: "time" };
/** Stands for options that were left out. */
export const NONE = Object.freeze({});

/** Returns the value. The error does not show it, as it may be a secret. */
export function check<T>(value: T, rule: Rule, name: string): T {
  if (typeof rule === "string" ? KINDS[rule][1](value) : rule.includes(value as string)) return value;
  throw new TypeError(`${name} must be ${typeof rule === "string" ? KINDS[rule][0] : `one of ${rule.join(", ")}`}`);
}

/** Refuses unknown options and wrong types, and throws the reason of a signal that is aborted already. */
export function checkOptions<T extends object>(options: T, rules: Rules<T>): T {
  if (options === NONE) return options;
  if (!isRecord(options)) throw new TypeError("options must be an object");
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(rules, name)) throw new TypeError(`unknown option ${name}; there are ${Object.keys(rules).join(", ")}`);
    if (value !== undefined) check(value, rules[name as keyof T], name);
  }
  (options as WaitOptions).signal?.throwIfAborted();
  return options;
}

/** Whole milliseconds from 0 to about three years, which fits every clock of the library. */
export function milliseconds(time: number): number {
  return Math.ceil(Math.max(0, Math.min(time, 1e11)));
}

/** `milliseconds` for a field in which 0 means no limit. */
export function limitMilliseconds(time: number): number {
  return time === Infinity ? 0 : Math.max(1, milliseconds(time));
}

export function seconds(timeMs: number): number {
  return milliseconds(timeMs) / 1000;
}

/** Returns a view of binary data, and undefined for any other value. */
export function asBytes(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return classOf(value) === "ArrayBuffer" ? new Uint8Array(value as ArrayBuffer) : undefined;
}

/** Whether the text has no lone surrogate, which UTF-8 would replace. */
export function isUnicode(text: string): boolean {
  return (text as { isWellFormed?(): boolean }).isWellFormed?.() ?? !/\p{Surrogate}/u.test(text);
}

/** Text becomes UTF-8. */
export function toBytes(value: Uint8Array | string, name: string): Uint8Array {
  if (typeof value === "string" && !isUnicode(value)) throw new TypeError(`${name} has half a surrogate pair`);
  const bytes = typeof value === "string" ? Buffer.from(value) : asBytes(value);
  if (!bytes) throw new TypeError(`${name} must be a Uint8Array or a string`);
  return bytes;
}

/** The option, else the first variable that is set. Blank is unset. */
export function setting(given: string | undefined, ...variables: string[]): string | undefined {
  return [given, ...variables.map((name) => process.env[name])].map((value) => value?.trim()).find(Boolean);
}

/** The option, else the variable as a flag. */
export function flagSetting(given: boolean | undefined, variable: string): boolean | undefined {
  const text = setting(undefined, variable)?.toLowerCase();
  if (given !== undefined || text === undefined) return given;
  check(text, ["true", "false", "1", "0"], variable);
  return text === "true" || text === "1";
}

/** A `setting` with `~` expanded. */
export function pathSetting(given: string | undefined, ...variables: string[]): string | undefined {
  return setting(given, ...variables)?.replace(isWindows ? /^~(?=[\\/]|$)/ : /^~(?=\/|$)/, homeFolder);
}
