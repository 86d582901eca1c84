import { mkdir } from "node:fs/promises";
import type { Readable } from "node:stream";
import { AttachmentError, refuseUnknown, ValidationError } from "../model/errors.js";
import type { Wire } from "../model/wire.js";
import { bounded, CALL_OPTIONS, type CallOptions, type Scope } from "../runtime/bounds.js";
import { get, type Page, type Send } from "../transport/http.js";
import { type Attachment, fold, MAX_FILE_BYTES, refuseCollisions, toAttachment } from "./attachment.js";
import { pathIn, toStream, writeWhole } from "./destinations.js";
import { download } from "./download.js";
import { checkPath } from "./source.js";

export interface SaveOptions extends CallOptions {
  /** Names, or members of `list`. By default a handler saves the inputs, and a client the newest file of each name. */
  files?: readonly (string | Attachment)[] | undefined;
}

/** What differs between a client and a handler. @internal */
export interface Access {
  jobPath: string;
  send: Send;
  defaultTimeoutMs: number;
  /** They end every call. */
  signals?: readonly AbortSignal[];
  /** Whether results are left out of a `save`, and do not hide an input of the same name. */
  prefersInputs?: boolean;
  track?: <T>(call: () => Promise<T>) => Promise<T>;
  trackStream?: (stream: Readable) => void;
}

const ID = /^[\da-f]{32}$/;

/**
 * The files of one job. Each download is checked against its SHA-256 digest.
 *
 * A broken transfer starts again. Only `bytes` holds a whole file in memory.
 */
export class Attachments {
  readonly #access: Access;

  /** @internal */
  constructor(access: Access) {
    this.#access = access;
  }

  /** Lists the inputs, then the results of each claim, by name. */
  list(options: CallOptions = {}): Promise<Attachment[]> {
    return this.#call(options, CALL_OPTIONS, (scope) => this.#list(scope));
  }

  /** Downloads files into a folder, which is created, and returns their paths. It replaces files of the same names. */
  save(folder: string | URL, options: SaveOptions = {}): Promise<string[]> {
    return this.#call(options, ["files", ...CALL_OPTIONS], async (scope) => {
      const root = checkPath("the folder", folder);
      const files = await this.#choose(options.files, scope);
      const targets = files.map((file) => ({ file, path: pathIn(root, file) }));
      refuseCollisions("files", files);
      await mkdir(root, { recursive: true });
      for (const { file, path } of targets) await writeWhole(path, (sink) => download(this.#access, file, sink, scope));
      return targets.map(({ path }) => path);
    });
  }

  /** Reads a whole file into memory. */
  bytes(file: string | Attachment, options: CallOptions = {}): Promise<Buffer> {
    return this.#call(options, CALL_OPTIONS, async (scope) => {
      const found = await this.#find(file, scope);
      const bytes = Buffer.alloc(found.size);
      let offset = 0;
      await download(this.#access, found, (chunk) => void (offset += chunk.copy(bytes, offset)), scope);
      return bytes;
    });
  }

  /** The download begins at the first read. A damaged file gives an error before its last chunk. Read it to its end, or destroy it. */
  stream(file: string | Attachment, options: CallOptions = {}): Readable {
    refuseUnknown(options, CALL_OPTIONS);
    const { defaultTimeoutMs, signals = [], trackStream } = this.#access;
    const stream = toStream((sink, destroyed) => {
      const work = async (scope: Scope) => download(this.#access, await this.#find(file, scope), sink, scope);
      return bounded(options, defaultTimeoutMs, work, [...signals, destroyed]);
    });
    trackStream?.(stream);
    return stream;
  }

  #call<T>(options: CallOptions, known: readonly string[], work: (scope: Scope) => Promise<T>): Promise<T> {
    const { defaultTimeoutMs, signals, track } = this.#access;
    const call = async () => {
      refuseUnknown(options, known);
      let running: Promise<T> | undefined;
      try {
        return await bounded(options, defaultTimeoutMs, (scope) => (running = work(scope)), signals);
      } finally {
        // After an abort, the temporary file must be gone before the caller goes on.
        await running?.catch(() => undefined);
      }
    };
    return track ? track(call) : call();
  }

  async #list(scope: Scope): Promise<Attachment[]> {
    const { send, jobPath } = this.#access;
    const { body } = await send<Page<Wire<"Attachment">>>(get(`${jobPath}/attachments`), scope);
    const files = body.items.map(toAttachment);
    if (files.every(isAttachment)) return files;
    throw new AttachmentError("the server listed a file with an invalid id, name or size");
  }

  async #choose(wanted: SaveOptions["files"], scope: Scope): Promise<Attachment[]> {
    if (wanted === undefined) {
      const files = [...(await this.#byName(scope)).values()];
      return this.#access.prefersInputs ? files.filter(isInput) : files;
    }
    if (!Array.isArray(wanted)) throw new ValidationError("files must be an array");
    const byName = wanted.some((file) => typeof file === "string") ? await this.#byName(scope) : undefined;
    return wanted.map((file: string | Attachment) => pick(file, byName));
  }

  async #find(file: string | Attachment, scope: Scope): Promise<Attachment> {
    return pick(file, typeof file === "string" ? await this.#byName(scope) : undefined);
  }

  /** The file that each name stands for. */
  async #byName(scope: Scope): Promise<Map<string, Attachment>> {
    const files = await this.#list(scope);
    // Of the entries with one key, a map keeps the last.
    if (this.#access.prefersInputs) files.push(...files.filter(isInput));
    return new Map(files.map((file) => [fold(file), file]));
  }
}

function pick(file: string | Attachment, byName: Map<string, Attachment> | undefined): Attachment {
  if (typeof file !== "string") {
    if (isAttachment(file)) return file;
    throw new ValidationError("a file must be a name, or an attachment from list()");
  }
  const found = byName?.get(fold({ name: file }));
  if (found) return found;
  throw new AttachmentError(`the job has no file named ${JSON.stringify(file)}`);
}

function isInput({ fence }: Attachment): boolean {
  return fence === undefined;
}

/** The id goes into a URL, and the size into an allocation. */
function isAttachment(file: Attachment | undefined): boolean {
  if (typeof file?.id !== "string" || !ID.test(file.id) || typeof file.name !== "string") return false;
  return Number.isInteger(file.size) && file.size >= 0 && file.size <= MAX_FILE_BYTES;
}
