// JSON that keeps a value as it is. `JSON.stringify` alone writes a Set as {} and NaN as null, and `JSON.parse` rounds integers.

import { randomBytes } from "node:crypto";
import { classOf } from "./input";

/** A deeper value may contain itself, which the slow path finds out. */
const QUICK_DEPTH = 64;
/** Python has the same limit, because the time to convert an integer grows faster than its length. */
const INTEGER_DIGITS = 4300;
const SHOWN_KEY_LENGTH = 64;
/** Every integer of up to 15 digits is a safe one. */
const LONG_INTEGER = /(?:^|[\s:,[-])\d{16}/;
/** A quicker first test: V8 skips through a text only for a pattern that is spelled out. */
const LONG_DIGITS = new RegExp("\\d".repeat(16));
/** These hide their content even if a program has added a field to them. */
const OPAQUE = new Set(["Error", "Map", "Set", "Promise", "RegExp", "Blob", "File"]);
const BOXES = new Set(["Number", "String", "Boolean"]);
const privateFields = new WeakMap<object, string | undefined>();

/** Whether the value consists of JSON's own types, so that it requires no replacer. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
  if (value === null) return true;
  if (depth > QUICK_DEPTH || "toJSON" in value) return false;
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) {
      if (!isPlain(value[index], depth + 1)) return false;
    }
    return true;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const key in value) {
    const item = (value as Record<string, unknown>)[key];
    if (item !== undefined && !isPlain(item, depth + 1)) return false;
  }
  return true;
}

/** Whether a class has made the object. A literal of another realm has another `Object.prototype`, and is no instance. */
export function isInstance(value: unknown): boolean {
  return Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) !== null;
}

/** The name of a getter that reads a `#private` field. Only its source text shows that. */
function privateField(prototype: object | null): string | undefined {
  if (!prototype) return undefined;
  if (!privateFields.has(prototype)) {
    const members = Object.entries(Object.getOwnPropertyDescriptors(prototype));
    const found = members.find(([name, { get }]) => String(get).includes(`return this.#${name}`));
    privateFields.set(prototype, found?.[0] ?? privateField(Object.getPrototypeOf(prototype)));
  }
  return privateFields.get(prototype);
}

/** Names an object whose content is not in its own fields. */
function describeOpaque(value: object): string | undefined {
  if (Array.isArray(value) || !isInstance(value)) return undefined;
  const kind = classOf(value);
  if (BOXES.has(kind)) return describeUnfit(value.valueOf());
  if (OPAQUE.has(kind)) return kind;
  const name = value.constructor?.name || kind;
  if (Symbol.asyncIterator in value) return name;
  const prototype = Object.getPrototypeOf(value);
  const hasBehaviour = kind !== "Object" || Reflect.ownKeys(prototype).some((key) => key !== "constructor");
  if (hasBehaviour && Object.keys(value).length === 0) return name;
  const hidden = privateField(prototype);
  return hidden && `${name} with the private field ${hidden}`;
}

/** Names a value that would arrive as another. It does not look at the value's parts. */
function describeUnfit(value: unknown): string | undefined {
  switch (typeof value) {
    case "string":
    case "boolean":
      return undefined;
    case "number":
      return Number.isFinite(value) ? undefined : String(value);
    case "bigint":
      return Number.isSafeInteger(Number(value)) ? "a BigInt that would arrive as a number" : undefined;
    case "object":
      return value === null ? undefined : describeOpaque(value);
    default:
      return classOf(value);
  }
}

/** `value` is what `toJSON` has made of the holder's member, or else the member itself. */
function describeUnfitMember(holder: Record<string, unknown>, key: string, value: unknown): string | undefined {
  if (typeof value === "object") {
    const original = holder[key];
    if (ArrayBuffer.isView(original)) return original.constructor.name;
    if (value === null && classOf(original) === "Date") return "an invalid Date";
  }
  // An omitted field reads as undefined too, and an instance's functions are its methods.
  const isOmitted = value === undefined || (typeof value === "function" && isInstance(holder));
  return isOmitted && !Array.isArray(holder) ? undefined : describeUnfit(value);
}

function showStep(holder: unknown, key: string): string {
  if (Array.isArray(holder)) return `[${key}]`;
  const shown = key.slice(0, SHOWN_KEY_LENGTH);
  return /^[A-Za-z_$][\w$]*$/.test(shown) ? `.${shown}` : `[${JSON.stringify(shown)}]`;
}

/** A prefix that no text of a payload has. A long integer passes `JSON`'s functions as a string behind it. */
function newMark(): string {
  return randomBytes(16).toString("hex");
}

/**
 * Throws a TypeError with the field's name if a part of the value would arrive as something else.
 * @param check Can refuse further parts of a value that is not plain JSON.
 */
export function toJson(root: unknown, check?: (key: string, value: unknown) => void): string {
  if (isPlain(root, 0)) return JSON.stringify(root);
  const trail: { holder: unknown; key: string; value: unknown }[] = [];
  let mark = "";
  const json = JSON.stringify(root, function (this: Record<string, unknown>, key: string, value: unknown) {
    while (trail.length > 0 && trail[trail.length - 1].value !== this) trail.pop();
    trail.push({ holder: this, key, value });
    check?.(key, value);
    const unfit = describeUnfitMember(this, key, value);
    if (unfit) {
      const steps = trail.slice(1).map((step) => showStep(step.holder, step.key));
      throw refusal(steps.join("").replace(/^\./, ""), unfit);
    }
    if (typeof value !== "bigint") return value;
    mark ||= newMark();
    return `${mark}${value}`;
  });
  if (!json) throw refusal("", classOf(root));
  return mark ? json.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") : json;
}

function refusal(path: string, unfit: string): TypeError {
  const expected = path ? `${path} must be a value of JSON` : "a payload is bytes, text or a value of JSON";
  const advice = unfit === "File" || unfit === "Blob" ? "; convert it with await CallFile.from" : "";
  return new TypeError(`${expected}, not ${unfit}${advice}`);
}

/** An integer becomes a bigint if a number would have other digits. So whatever was a number in JavaScript stays one. */
export function fromJson(json: string): unknown {
  const rounded = JSON.parse(json);
  if (!LONG_DIGITS.test(json) || !LONG_INTEGER.test(json)) return rounded;
  let mark = "";
  let isInString = false;
  const marked = json.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isInString = !isInString;
    if (isInString || !/^-?\d{16,}$/.test(token) || String(Number(token)) === token) return token;
    if (token.replace("-", "").length > INTEGER_DIGITS) throw new RangeError(`an integer has more than ${INTEGER_DIGITS} digits`);
    mark ||= newMark();
    return `"${mark}${token}"`;
  });
  if (!mark) return rounded;
  return JSON.parse(marked, (_, value) => {
    const isMarked = typeof value === "string" && value.startsWith(mark);
    return isMarked ? BigInt(value.slice(mark.length)) : value;
  });
}
