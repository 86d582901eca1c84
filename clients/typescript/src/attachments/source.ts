// The files that a caller passes: their checks, and their content a chunk at a time.

import { type FileHandle, open, stat } from "node:fs/promises";
import { basename, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { isUint8Array } from "node:util/types";
import { AttachmentError, refuseUnknown, ValidationError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { setImmediate } from "../runtime/timers.js";
import { faultOfName, MAX_FILE_BYTES, MAX_FILES, refuseCollisions } from "./attachment.js";

/**
 * A file to store. A path or `file:` URL gives it its last part as a name, and a `File` its own.
 *
 * A file that is unreadable, too large, badly named or one too many causes a `ValidationError`, and nothing is sent.
 */
export type NewAttachment =
  | string
  | URL
  | (Blob & { readonly name: string })
  | { name: string; data: Uint8Array | Blob; path?: undefined }
  | { name: string; path: string | URL; data?: undefined };

export interface Source {
  /** The argument that it came from, for errors. */
  readonly what: string;
  readonly name: string;
  /** A string is an absolute path. */
  readonly content: string | Uint8Array | Blob;
}

/** Of a file that grows, such as a log, only the first `size` bytes are read. */
export interface MeasuredSource extends Source {
  readonly size: number;
}

const CHUNK_BYTES = 128 * 1024;

export function checkSources(what: string, files: readonly NewAttachment[]): Source[] {
  if (!Array.isArray(files)) throw new ValidationError(`${what} must be an array of files`);
  if (files.length > MAX_FILES) throw new ValidationError(`${what} has more than the ${MAX_FILES} files allowed`);
  const sources = Array.from(files, (file: NewAttachment, index) => checkSource(`${what}[${index}]`, file));
  refuseCollisions(what, sources);
  return sources;
}

export function checkSource(what: string, file: NewAttachment): Source {
  const [name, content] = partsOf(what, file);
  const fault = faultOfName(name);
  if (fault) throw new ValidationError(`the name of ${what} ${fault}`);
  return { what, name, content };
}

function partsOf(what: string, file: NewAttachment): [string, Source["content"]] {
  if (typeof file === "string" || file instanceof URL) {
    const path = checkPath(what, file);
    return [basename(path), path];
  }
  if (isBlob(file)) return [file.name, file];
  refuseUnknown(file, ["name", "data", "path"], `${what}, unless it is a path or a File,`);
  const { name, data, path } = file;
  if (path !== undefined && data === undefined) return [name, checkPath(`${what}.path`, path)];
  if (path === undefined && (isUint8Array(data) || isBlob(data))) return [name, data];
  throw new ValidationError(`${what} needs either a path, or a Uint8Array or Blob as data; for text, use Buffer.from`);
}

/** The result is absolute, so that a later change of the working directory does not count. */
export function checkPath(what: string, path: string | URL): string {
  if (path instanceof URL && path.protocol === "file:") return fileURLToPath(path);
  if (typeof path === "string" && path) return resolve(path);
  throw new ValidationError(`${what} must be a path or a file: URL`);
}

/** Not `instanceof`: web frameworks and test runners bring their own class. */
function isBlob(value: unknown): value is Blob {
  return /^\[object (?:Blob|File)\]$/.test(Object.prototype.toString.call(value));
}

/** Refuses a file that cannot be read or is too large. */
export async function measure(source: Source): Promise<MeasuredSource> {
  const { what, content } = source;
  const size =
    typeof content === "string" ? await sizeOnDisk(what, content) : isBlob(content) ? content.size : content.length;
  if (size <= MAX_FILE_BYTES) return { ...source, size };
  throw new ValidationError(
    `${what} has ${size} bytes, more than the 100 MiB allowed; split it, or put its address in the payload`,
  );
}

async function sizeOnDisk(what: string, path: string): Promise<number> {
  try {
    const status = await stat(path);
    // A pipe cannot be read twice, and opening it may block.
    if (!status.isFile()) throw new Error(`${path} is not a regular file`);
    await (await open(path)).close();
    return status.size;
  } catch (error) {
    throw new ValidationError(`${what} cannot be read: ${messageOf(error)}`);
  }
}

/** Yields exactly `size` bytes, or throws. */
export async function* chunksOf({ name, content, size }: MeasuredSource): AsyncGenerator<Uint8Array, void> {
  let file: FileHandle | undefined;
  try {
    const opened = typeof content === "string" ? (file = await open(content)) : content;
    for (let start = 0; start < size;) {
      const chunk = await readPart(opened, start, Math.min(start + CHUNK_BYTES, size));
      if (chunk.length === 0) throw new Error("it has become shorter");
      start += chunk.length;
      yield chunk;
    }
  } catch (cause) {
    throw new AttachmentError(`${name} cannot be read: ${messageOf(cause)}`, { cause });
  } finally {
    await file?.close();
  }
}

async function readPart(content: FileHandle | Uint8Array | Blob, start: number, end: number): Promise<Uint8Array> {
  // The stream of a Blob may copy all of it at once.
  if (isBlob(content)) return new Uint8Array(await content.slice(start, end).arrayBuffer());
  // Heartbeats need a turn of the event loop while a large buffer is hashed.
  if (isUint8Array(content)) return new Promise((done) => setImmediate(done, content.subarray(start, end)));
  const { buffer, bytesRead } = await content.read(Buffer.allocUnsafe(end - start), 0, end - start, start);
  return buffer.subarray(0, bytesRead);
}
