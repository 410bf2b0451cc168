// A handler's questions and states, and a caller's answers.

import { JsonSchema } from "./catalogue";
import { ASK, InvalidRequest, PosthouseError } from "./errors";
import { CallFile, fromJsonWithFiles, isStandardFile } from "./file";
import { encodeAsk, QuestionEvent } from "./frames";
import { checkOptions, NONE } from "./input";
import { fromJson, toJson } from "./json";
import { EMPTY } from "./native";
import { encode, isStream } from "./payload";
import { InputSchema, schemaText } from "./schema";

/** Bytes of a question with its schema, and of an answer. */
const QUESTION_BYTES = 1 << 20;
const STATE_BYTES = 16 << 20;
/** The compiled schemas of recent questions. The oldest is dropped beyond this number. */
const CACHED_SCHEMAS = 16;
const schemas = new Map<string, InputSchema>();

/** A question that a handler has asked. Its call waits for the answer. */
export interface Question<Value = unknown> {
  /** The id that binds an answer to this question. */
  readonly id: string;
  /** The text or the value of JSON that the handler has passed to `Ask`. */
  readonly value: Value;
  /** The question for a person: the text itself, else its `message`, else its JSON. Escape it for a page or a terminal. */
  readonly text: string;
  /** The JSON Schema of the answer. Without one, any value but null fits. */
  readonly schema?: JsonSchema;
  /** The id of the call. */
  readonly callId: string;
}

/** Returns the answer or its promise. The signal aborts when the call has moved on, or the program no longer waits. */
export type QuestionHandler = (question: Question, signal: AbortSignal) => unknown;

/** The options of `Ask`. */
export interface AskOptions {
  /** The JSON Schema of the answer, as a value or as text. The caller and the worker both check it. */
  schema?: object | boolean | string;
  /** Bytes, text or a value of JSON, of at most 16 MiB, for the next start. Default: `Call.state`. With null there is none. */
  state?: unknown;
}

/** A handler throws this to ask its caller. The call then uses no concurrency. Any worker starts the handler with the answer. */
export class Ask extends Error {
  override name = "Ask";
  /** @internal The state and the fields of the command ASK are hidden from logs. */
  readonly command!: { fields: string; state: unknown };

  constructor(
    /** Text or a value of JSON. With the schema it has at most 1 MiB. */
    readonly question: unknown,
    options: AskOptions = NONE,
  ) {
    super("the call is to wait for an answer");
    const schema = schemaText(checkOptions(options, { schema: "any", state: "any" }).schema, "schema");
    const json = valueText(question, "a question");
    if (Buffer.byteLength(json + schema) > QUESTION_BYTES) {
      throw new RangeError(`a question with its schema has more than ${QUESTION_BYTES} bytes`);
    }
    if (schema) compile(schema);
    Object.defineProperty(this, "command", { value: { fields: encodeAsk({ question: json, schema }), state: options.state } });
    Object.defineProperty(this, ASK, { value: true });
  }
}

function valueText(value: unknown, what: string): string {
  if (value === undefined || ArrayBuffer.isView(value)) throw new TypeError(`${what} must be text, JSON or a CallFile`);
  return toJson(value);
}

function compile(text: string): InputSchema {
  const schema = schemas.get(text) ?? new InputSchema(text, "the question's schema");
  if (schemas.set(text, schema).size > CACHED_SCHEMAS) schemas.delete(schemas.keys().next().value);
  return schema;
}

/** @internal Throws `InvalidRequest` unless the JSON text is a fitting answer. */
export function checkAnswer(json: string, schema: string): void {
  try {
    if (json.trim() === "null") throw new InvalidRequest("the value must not be null or undefined");
    compile(schema || "true").check(json);
  } catch (error) {
    if (!(error instanceof InvalidRequest)) throw error;
    throw new InvalidRequest(`the answer does not fit the question: ${error.message}`, error.data.path);
  }
}

/** @internal Returns the data of the command ANSWER. */
export async function answerData({ schema, callId }: Question, answer: unknown): Promise<Uint8Array> {
  const json = valueText(isStandardFile(answer) ? await CallFile.from(answer) : answer ?? null, "an answer");
  if (Buffer.byteLength(json) > QUESTION_BYTES) throw new RangeError(`an answer has more than ${QUESTION_BYTES} bytes`);
  try {
    checkAnswer(json, schemaText(schema, "the question's schema"));
  } catch (error) {
    if (!(error instanceof InvalidRequest)) throw error;
    // Inside a handler, an `InvalidRequest` would blame that handler's own caller.
    throw Object.assign(new PosthouseError(error.message, error.code, "answer with another value"), { data: error.data, callId });
  }
  return Buffer.from(json);
}

/** @internal */
export function readQuestion({ id, question, schema, callId }: QuestionEvent): Question {
  try {
    const value = fromJsonWithFiles(question);
    const texts = [value, (value as { message?: unknown } | null)?.message];
    const text = texts.find((one): one is string => typeof one === "string") ?? question;
    return { id, value, text, schema: schema ? (fromJson(schema) as JsonSchema) : undefined, callId };
  } catch (error) {
    const text = `runtime error: the skill's question does not decode: ${(error as Error).message}`;
    throw Object.assign(new PosthouseError(text, "invalid_result", "report this to the owner of the skill"), { callId });
  }
}

/** @internal Parks a call with the question of its child, which then gets the answer. */
export function childAsk(childKey: string, event: QuestionEvent): Ask {
  const { id: childQuestionId, question, schema } = event;
  const ask = new Ask(readQuestion(event).value, { schema: schema || undefined, state: null });
  // The child's own JSON goes on, as a number may not survive decoding.
  ask.command.fields = encodeAsk({ question, schema, childKey, childQuestionId });
  return ask;
}

/** @internal Returns the form and the data of a state's piece. */
export function encodeState(state: unknown): [number, Uint8Array] {
  if (state === undefined || state === null) return [0, EMPTY];
  if (isStream(state)) throw new TypeError("a state is one value, not a stream");
  const [form, data] = encode(state);
  if (data.length > STATE_BYTES) throw new RangeError(`a state has more than ${STATE_BYTES} bytes`);
  return [form, data];
}
