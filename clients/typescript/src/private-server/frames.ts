// The frames on a channel. Each is a line with a JSON array, and then as many bytes as the array's last member says.
//
//   Call     [7,"POST","/workers/deaths",{"content-type":"application/json"},29]
//   Answer   [7,200,{"content-type":"application/json"},11]
//   Cancel   [7]

import { type Exchange, LEDGER_HEADER, type RawResponse } from "../transport/transport.js";

type AnswerLine = [number: number, status: number, headers: RawResponse["headers"], length: number];

const NEWLINE = 10;

export function callFrame(number: number, { method, path, ledger, headers, body = "" }: Exchange): string {
  const all = { "content-type": "application/json", [LEDGER_HEADER]: ledger, ...headers };
  return `${JSON.stringify([number, method, path, all, Buffer.byteLength(body)])}\n${body}`;
}

export function cancelFrame(number: number): string {
  return `[${number}]\n`;
}

export class AnswerReader {
  /** The start of a frame that is not complete. */
  #parts: Buffer[] = [];
  /** How many more bytes that frame needs at least, so that a large one is joined only once. */
  #missingBytes = 0;

  constructor(private readonly onAnswer: (number: number, response: RawResponse) => void) {}

  /** It keeps no reference to the chunk, whose memory the socket uses again. It throws if a line is not JSON. */
  read(chunk: Buffer): void {
    if (chunk.length < this.#missingBytes) return this.#keep(chunk, this.#missingBytes - chunk.length);
    const bytes = this.#parts.length === 0 ? chunk : Buffer.concat([...this.#parts.splice(0), chunk]);
    this.#missingBytes = 0;
    for (let start = 0; start < bytes.length;) {
      const bodyStart = bytes.indexOf(NEWLINE, start) + 1;
      if (bodyStart === 0) return this.#keep(bytes.subarray(start), 1);
      const [number, status, headers, length] = JSON.parse(bytes.toString("utf8", start, bodyStart)) as AnswerLine;
      const end = bodyStart + length;
      if (end > bytes.length) return this.#keep(bytes.subarray(start), end - bytes.length);
      this.onAnswer(number, { status, headers, text: bytes.toString("utf8", bodyStart, end) });
      start = end;
    }
  }

  #keep(part: Buffer, missingBytes: number): void {
    this.#parts.push(Buffer.from(part));
    this.#missingBytes = missingBytes;
  }
}
