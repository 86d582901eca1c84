// A running job's files: those that it reads, and the results that it adds.

import { type Attachment, fold, MAX_FILES, toAttachment } from "../attachments/attachment.js";
import { Attachments } from "../attachments/attachments.js";
import { checkSource, measure, type NewAttachment } from "../attachments/source.js";
import { uploadResult } from "../attachments/upload.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import { bounded, CALL_OPTIONS, type CallOptions } from "../runtime/bounds.js";
import type { Journal } from "./waits/journal.js";

export function attachmentsOf({ run, send }: Journal): Attachments {
  return new Attachments({
    jobPath: `/jobs/${run.attempt.id}`,
    send,
    defaultTimeoutMs: Infinity,
    get signals() {
      return [run.attempt.signal, run.queueWorker.link.lifetime];
    },
    prefersInputs: true,
    track: (call) => run.track(call),
    trackStream: (stream) => run.trackStream(stream),
  });
}

/** Adds results. It ignores the job's signal, because a failure's evidence is attached after that was aborted. */
export class Results {
  /** For each name that is attached or on its way: whether it is attached once its latest upload has ended. */
  readonly #names = new Map<string, Promise<boolean>>();

  constructor(private readonly journal: Journal) {}

  async attach(file: NewAttachment, options: CallOptions): Promise<Attachment> {
    refuseUnknown(options, CALL_OPTIONS);
    const source = checkSource("the attachment", file);
    const name = fold(source);
    const earlier = this.#names.get(name);
    if (!earlier && this.#names.size >= MAX_FILES) {
      throw new ValidationError(`${source.name} is one more than the ${MAX_FILES} results that a claim may add`);
    }
    const { run, send } = this.journal;
    const { link } = run.queueWorker;
    const holder = { id: run.attempt.id, fence: run.attempt.fence, robot: link.robot };
    const uploaded = bounded(
      options,
      Infinity,
      async (scope) => {
        // Of two files with one name the later must stay, even if the handler awaits neither.
        await earlier;
        return uploadResult(send, holder, await measure(source), scope);
      },
      [link.lifetime],
    );
    const isAttached: Promise<boolean> = uploaded.then(
      () => true,
      async () => {
        if (await earlier) return true;
        if (this.#names.get(name) === isAttached) this.#names.delete(name);
        return false;
      },
    );
    this.#names.set(name, isAttached);
    return toAttachment(await uploaded);
  }
}
