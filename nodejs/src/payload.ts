// Requests and results: bytes stay bytes, text stays text, and any other value travels as JSON.

import { InvalidRequest, PosthouseError } from "./errors";
import { CallFile, fromJsonWithFiles, isStandardFile } from "./file";
import { Event, Form, parsePiece } from "./frames";
import { asBytes, isUnicode } from "./input";
import { toJson } from "./json";
import { EMPTY } from "./native";
import { Frame, Line, WINDOW_BYTES } from "./port";
import { isTurnOver, nextTurn } from "./waiting";

/** What a part in memory counts besides its data. */
const PART_COST = 64;
const MALFORMED_REMEDY = "report this to the owner of the skill";

export function encode(value: unknown): [Form, Uint8Array] {
  // UTF-8 cannot carry half a surrogate pair, and JSON can.
  if (typeof value === "string" && isUnicode(value)) return [Form.Text, Buffer.from(value)];
  const bytes = asBytes(value);
  if (bytes) return [Form.Bytes, bytes];
  return [Form.Json, Buffer.from(toJson(value ?? null))];
}

/** Throws unless the data is UTF-8. */
function textOf(data: Buffer): string {
  const text = data.toString();
  if (text.includes("\ufffd")) new TextDecoder("utf-8", { fatal: true }).decode(data);
  return text;
}

export function decode(kind: Form, data: Buffer): unknown {
  if (kind === Form.Text) return textOf(data);
  return kind === Form.Json ? fromJsonWithFiles(textOf(data)) : data;
}

/** Why a piece of this form cannot follow one of the previous form, or empty. */
function formProblem(previous: number | undefined, form: number, isLast: boolean): string {
  if ((form & Form.Kind) > Form.Json) return "a payload is of an unknown kind";
  if (isLast && form & Form.Continued) return "a payload is cut short";
  if (previous === undefined) return "";
  if (previous & Form.Continued) return (form | Form.Continued) === previous ? "" : "a payload is cut short";
  const isMixed = (previous ^ form) & Form.Streamed || (form & Form.Kind && !(form & Form.Streamed));
  return isMixed ? "it is neither one payload nor a stream" : "";
}

/** An array is one value; a generator or a readable stream has parts. */
export function isStream(value: unknown): value is AsyncIterable<unknown> | Iterable<unknown> {
  if (typeof value !== "object" || value === null) return false;
  return Symbol.asyncIterator in value || (Symbol.iterator in value && "next" in value);
}

/** A copy that later changes of the value do not reach. A stream and a standard `File` stay as they are. */
export function snapshot(value: unknown): unknown {
  if (isStream(value) || isStandardFile(value)) return value;
  const [kind, data] = encode(value);
  return decode(kind, Buffer.from(data));
}

/** A readable stream that fails before it is read would end the process. Its iterator throws the error later. */
export function deferStreamError(value: unknown): void {
  const emitter = value as { on?: unknown } | null | undefined;
  if (typeof emitter?.on === "function") emitter.on("error", () => {});
}

/** Sends a whole request or result. */
export async function sendPayload(line: Line, value: unknown): Promise<void> {
  if (isStandardFile(value)) value = await CallFile.from(value);
  if (!isStream(value)) return line.send(...encode(value), true);
  for await (const part of value) {
    const [kind, data] = encode(isStandardFile(part) ? await CallFile.from(part) : part);
    await line.send(kind | Form.Streamed, data, false);
    if (line.isOver) return;
    if (isTurnOver()) await nextTurn();
  }
  await line.send(Form.Streamed, EMPTY, true);
}

/** Joins pieces to parts. Throws `too_large` beyond `mostBytes` in memory. */
export class PayloadReader {
  private hasAll = false;
  private lastForm?: number;
  protected isStreamed = false;
  /** The parts that `gather` has read, and their cost. */
  private gathered: [Form, Buffer][] = [];
  private heldBytes = 0;
  /** The fields of the last piece. */
  private fields = "";
  /** The beginning of the next part, and its bytes. A question may come before the rest. */
  private pieces: Buffer[] = [];
  private size = 0;

  constructor(
    private readonly line: Line,
    private readonly mostBytes = Infinity,
  ) {}

  /** More than 4 MiB of bytes come as several parts. */
  async *parts(): AsyncGenerator<unknown, void, undefined> {
    for (let part; (part = await this.next("parts")) !== undefined; ) yield this.decodePart(...part);
  }

  /** Yields whole parts, and the frames between them. */
  async *events(): AsyncGenerator<{ value: unknown; cursor: string } | Frame, void, undefined> {
    for (let event; (event = await this.next("events")) !== undefined; ) {
      yield Array.isArray(event) ? { value: this.decodePart(...event), cursor: parsePiece(this.fields).cursor } : event;
    }
  }

  async whole(): Promise<unknown> {
    await this.gather();
    return this.value(false);
  }

  /** Waits for all parts, and decodes none. */
  async gather(): Promise<void> {
    for (let part; (part = await this.next("whole")) !== undefined; ) this.gathered.push(part);
  }

  /** Follows `gather`, once: the one payload, or the array of a stream's parts. `joins`: bytes, or texts, become one. */
  value(joins: boolean): unknown {
    const parts = this.gathered.splice(0).map((part) => this.decodePart(...part));
    if (parts.length > 0 && !this.isStreamed) return parts[0];
    if (joins && parts.every((part) => ArrayBuffer.isView(part))) return Buffer.concat(parts as Uint8Array[]);
    return joins && parts.every((part) => typeof part === "string") ? parts.join("") : parts;
  }

  protected decodePart(kind: Form, data: Buffer): unknown {
    try {
      return decode(kind, data);
    } catch (error) {
      throw this.malformed(`its ${kind === Form.Text ? "text" : "JSON"} does not decode: ${(error as Error).message}`);
    }
  }

  private malformed(problem: string): PosthouseError {
    if (this.line.isLease) return new InvalidRequest(problem);
    const text = `runtime error: the skill has run, but its result is malformed: ${problem} (${MALFORMED_REMEDY})`;
    return Object.assign(new PosthouseError(text, "invalid_result", MALFORMED_REMEDY), { data: { path: "", result: null } });
  }

  private checkPiece(form: number, isLast: boolean, data: Buffer): void {
    const problem = formProblem(this.lastForm, form, isLast);
    if (problem) throw this.malformed(problem);
    // A request without a payload counts as empty bytes.
    const lacksResult = form === 0 && this.lastForm === undefined && !this.line.isLease;
    if (lacksResult || (!(form & Form.Kind) && data.length > 0)) throw this.malformed("a piece has no payload");
    this.lastForm = form;
  }

  /** Returns a part's kind and data, or undefined at the end. */
  private next(use: "parts" | "whole"): Promise<[Form, Buffer] | undefined>;
  private next(use: "events"): Promise<[Form, Buffer] | Frame | undefined>;
  private async next(use: "parts" | "whole" | "events"): Promise<[Form, Buffer] | Frame | undefined> {
    while (!this.hasAll) {
      const frame = await this.line.next();
      const { code, form, isLast, data } = frame;
      if (code === Event.Restart) {
        this.pieces = [];
        this.size = 0;
        this.gathered = [];
        this.heldBytes = 0;
        this.lastForm = undefined;
      }
      if (use === "events" && code !== Event.Piece) return frame;
      if (code !== Event.Piece) continue;
      this.fields = frame.fields;
      this.checkPiece(form, isLast, data);
      this.hasAll = isLast;
      this.isStreamed = (form & Form.Streamed) !== 0;
      const kind = form & Form.Kind;
      if (kind === 0) continue;
      this.pieces.push(data);
      this.size += data.length;
      if (this.heldBytes + this.size > this.mostBytes) {
        throw new PosthouseError(`the request has more than ${this.mostBytes} bytes`, "too_large");
      }
      if (!(form & Form.Continued) || (use === "parts" && kind === Form.Bytes && this.size >= WINDOW_BYTES)) {
        if (use === "whole") this.heldBytes += this.size + PART_COST;
        this.size = 0;
        return [kind, Buffer.concat(this.pieces.splice(0))];
      }
    }
    return undefined;
  }
}
