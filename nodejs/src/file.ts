// Files and pictures, alone or anywhere inside a value of JSON.

import { readFile } from "node:fs/promises";
import { basename } from "node:path";
import { asBytes, checkOptions, classOf, NONE, Rules, toBytes } from "./input";
import { fromJson } from "./json";

const FILE_TYPE = "posthouse.file";
const SIGNATURES: [string, RegExp][] = [
  ["image/png", /^\x89PNG\r\n/],
  ["image/jpeg", /^\xff\xd8\xff/],
  ["image/gif", /^GIF8[79]a/],
  ["image/webp", /^RIFF....WEBP/s],
  ["application/pdf", /^%PDF-/],
];
const ENDINGS: Record<string, string | undefined> = {
  ".csv": "text/csv",
  ".gif": "image/gif",
  ".html": "text/html",
  ".jpeg": "image/jpeg",
  ".jpg": "image/jpeg",
  ".json": "application/json",
  ".md": "text/markdown",
  ".mp3": "audio/mpeg",
  ".mp4": "video/mp4",
  ".pdf": "application/pdf",
  ".png": "image/png",
  ".svg": "image/svg+xml",
  ".txt": "text/plain",
  ".wav": "audio/wav",
  ".webp": "image/webp",
  ".xml": "text/xml",
  ".zip": "application/zip",
};

/** The options of a `CallFile`. */
export interface FileOptions {
  /** The file's name. Default: that of the source, or none. */
  name?: string;
  /** A type such as `image/png`. Default: a guess from the first bytes, else from the name. */
  mediaType?: string;
}

const FILE: Rules<FileOptions> = { name: "text", mediaType: "text" };

function guessMediaType(data: Uint8Array, name: string): string {
  const start = String.fromCharCode(...data.subarray(0, 12));
  const ending = name.slice(name.lastIndexOf(".")).toLowerCase();
  return SIGNATURES.find(([, signature]) => signature.test(start))?.[0] ?? ENDINGS[ending] ?? "application/octet-stream";
}

/**
 * Bytes with a name and a media type, in a request, a result, a question, an answer or a state. Text becomes UTF-8.
 *
 * A standard `File` is accepted as a whole request, result, part or answer. Inside another value, in a `group`, and for a
 * `Blob`, convert it with `CallFile.from`. An object with further fields or invalid Base64 arrives as a plain object, so check
 * `instanceof CallFile` if you do not trust the sender.
 */
export class CallFile {
  /** The JSON Schema of a file, for use inside other schemas. */
  static readonly schema: object = {
    type: "object",
    properties: {
      type: { type: "string", const: FILE_TYPE },
      name: { type: "string" },
      media_type: { type: "string" },
      data: { type: "string", contentEncoding: "base64" },
    },
    required: ["type", "name", "media_type", "data"],
  };
  /** The file's contents. */
  readonly data: Uint8Array;
  /** The file's name, or empty. The sender chooses it, so never use it as a path unchecked. */
  readonly name: string;
  /** The media type that the sender has stated. */
  readonly mediaType: string;

  constructor(data: Uint8Array | ArrayBuffer | string, options: FileOptions = NONE) {
    this.data = asBytes(data) ?? toBytes(data as string, "a file's data");
    this.name = checkOptions(options, FILE).name ?? "";
    this.mediaType = options.mediaType || guessMediaType(this.data, this.name);
  }

  /** Reads a file from the disk. Only the path's last component becomes the name. */
  static async read(path: string, options: FileOptions = NONE): Promise<CallFile> {
    const { name = basename(path), mediaType } = checkOptions(options, FILE);
    return new CallFile(await readFile(path), { name, mediaType });
  }

  /** Reads a standard `File` or `Blob`, such as an upload in `FormData`. */
  static async from(
    blob: { name?: string; type: string; arrayBuffer(): Promise<ArrayBuffer> },
    options: FileOptions = NONE,
  ): Promise<CallFile> {
    if (!["Blob", "File"].includes(classOf(blob))) throw new TypeError("CallFile.from requires a File or a Blob");
    const { name = blob.name, mediaType = blob.type } = checkOptions(options, FILE);
    return new CallFile(await blob.arrayBuffer(), { name, mediaType });
  }

  /** Whether the media type is that of a picture. */
  get isImage(): boolean {
    return /^image\//i.test(this.mediaType);
  }

  /** Writes the file as it travels in a call, with its data in Base64. */
  toJSON(): { type: string; name: string; media_type: string; data: string } {
    const { buffer, byteOffset, length } = this.data;
    const data = Buffer.from(buffer, byteOffset, length).toString("base64");
    return { type: FILE_TYPE, name: this.name, media_type: this.mediaType, data };
  }
}

/** @internal Node.js 18 has no global `File`, and Bun's has the class of a `Blob`. */
export function isStandardFile(value: unknown): value is File {
  const file = value as Partial<File> | null | undefined;
  return typeof file?.arrayBuffer === "function" && typeof file.name === "string" && ["Blob", "File"].includes(classOf(file));
}

/** An object with further fields or bad data is no file, so that no data is lost. */
function asFile(value: Record<string, unknown>): CallFile | undefined {
  const { type, name, media_type: mediaType, data } = value;
  if (type !== FILE_TYPE || Object.keys(value).length !== 4) return undefined;
  if (typeof name !== "string" || typeof mediaType !== "string" || typeof data !== "string") return undefined;
  const bytes = Buffer.from(data, "base64");
  return bytes.toString("base64") === data ? Object.assign(new CallFile(bytes), { name, mediaType }) : undefined;
}

/** @internal Decodes JSON with its files. The walk has no recursion, as a peer chooses the depth. */
export function fromJsonWithFiles(json: string): unknown {
  const root = { value: fromJson(json) };
  if (!json.includes(FILE_TYPE)) return root.value;
  const holders: Record<string, unknown>[] = [root];
  for (let holder; (holder = holders.pop()); ) {
    for (const key of Array.isArray(holder) ? holder.keys() : Object.keys(holder)) {
      const member = holder[key] as Record<string, unknown>;
      if (typeof member !== "object" || member === null) continue;
      const file = asFile(member);
      if (file) holder[key] = file;
      else holders.push(member);
    }
  }
  return root.value;
}
