// One connection to a private server, which carries all calls of a thread at once. It connects when a call needs it.

import { connect, type Socket } from "node:net";
import { ActaError, UnavailableError } from "../model/errors.js";
import { onAbort, type Signal } from "../runtime/bounds.js";
import { clearInterval, nextTick, setInterval } from "../runtime/timers.js";
import {
  type Address,
  type Exchange,
  type NoResponse,
  PRIVATE_HOST,
  type RawResponse,
  tryMsOf,
} from "../transport/transport.js";
import { outsideCalls } from "./context.js";
import { AnswerReader, callFrame, cancelFrame } from "./frames.js";

/** What only the thread that has started the child knows. */
export interface Owner {
  /** Names the binary, and says how to get the right one. */
  tooOld: string;
  onHang(): void;
}

interface Call {
  number: number;
  exchange: Exchange;
  /** Whether its frame has been given to the socket. */
  isSent: boolean;
  /** On the channel's own clock. */
  deadlineMs: number;
  resolve(result: RawResponse | NoResponse): void;
  forgetAbort(): void;
}

export const PING: Exchange = { method: "GET", path: "/private/ping" };

const TICK_MS = 250;
// A slow ledger or a long poll is silent too, so only a ping without an answer shows a hang.
const PING_AFTER_MS = 3000;
const HUNG_AFTER_MS = PING_AFTER_MS + 10_000;
// No call has it, so its answer is dropped.
const PING_NUMBER = 0;
// The frames of one tick are joined up to this length. All of them might not fit into one string.
const MAX_WRITE_CHARACTERS = 1024 * 1024;
const BUFFER_BYTES = 64 * 1024;
// The cause of a failure if the server is there, and knows no channel.
const NO_UPGRADE = "no upgrade";

export class Channel {
  readonly #address: Address;
  readonly #owner: Owner | undefined;
  /** The calls that wait for an answer. Only they keep the process alive. */
  readonly #calls = new Map<number, Call>();
  #unsent: Call[] = [];
  #lastNumber = 0;
  #socket: Socket | undefined;
  #isOpen = false;
  #closesWhenIdle = false;
  /** One timer serves all calls. */
  #ticker: NodeJS.Timeout | undefined;
  /** It counts ticks, and so stands still while this thread is blocked, frozen or asleep, and could read no answer. */
  #nowMs = 0;
  /** For how long the server has owed an answer and sent nothing. It outlasts callers that give up sooner. */
  #silentMs: number | undefined;

  constructor(address: Address, owner: Owner | undefined) {
    this.#address = address;
    this.#owner = owner;
  }

  /** Rejects only with the signal's reason. */
  call(exchange: Exchange, signal: Signal): Promise<RawResponse | NoResponse> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const socket = (this.#socket ??= outsideCalls(() => this.#connect()));
      this.#ticker ??= outsideCalls(() => setInterval(() => this.#tick(), TICK_MS).unref());
      this.#closesWhenIdle = false;
      this.#silentMs ??= 0;
      const call: Call = {
        number: ++this.#lastNumber,
        exchange,
        isSent: false,
        // The next tick may come at once.
        deadlineMs: this.#nowMs + TICK_MS + (exchange.heldMs ?? 0) + tryMsOf(exchange),
        resolve,
        forgetAbort: onAbort(signal, () => {
          this.#cancel(call);
          reject(signal.reason as Error);
        }),
      };
      if (this.#calls.set(call.number, call).size === 1) socket.ref();
      if (this.#unsent.push(call) === 1) nextTick(this.#flush);
    });
  }

  /** Disconnects once no call waits, unless another begins before that. */
  close(): void {
    this.#closesWhenIdle = true;
    if (this.#calls.size === 0) this.#disconnect();
  }

  /** Asks for the upgrade from HTTP, and then reads answers. */
  #connect(): Socket {
    const { hostname, port, host } = new URL(this.#address.url);
    const reader = new AnswerReader((number, response) => this.#answer(number, response));
    // Nothing follows the response's head, because no call is sent before it has come.
    let head = "";
    // `onread` bypasses the socket's stream, and its allocation for each chunk.
    const buffer = Buffer.allocUnsafe(BUFFER_BYTES);
    const callback = (length: number) => {
      this.#silentMs = undefined;
      try {
        if (this.#isOpen) reader.read(buffer.subarray(0, length));
        else this.#readHead((head += buffer.toString("latin1", 0, length)));
      } catch {
        this.#failAll("an answer cannot be read");
      }
      return true;
    };
    const socket = connect({ host: hostname, port: Number(port), noDelay: true, onread: { buffer, callback } });
    socket.on("error", ({ code = "connection failed" }: NodeJS.ErrnoException) => this.#failAll(code));
    socket.on("end", () => this.#failAll("the connection was closed"));
    const headers = `Authorization: Bearer ${this.#address.token}\r\nConnection: upgrade\r\nUpgrade: acta-channel`;
    socket.write(`GET /private/channel HTTP/1.1\r\nHost: ${host}\r\n${headers}\r\n\r\n`);
    return socket;
  }

  #readHead(head: string): void {
    if (!head.includes("\r\n\r\n")) return;
    const status = /^HTTP\/1\.1 (\d+)/.exec(head)?.[1];
    // The child may have died just now, and another program may have its port.
    if (status === undefined || status === "401") return this.#failAll("another program has its port");
    if (status !== "101") return this.#failAll(NO_UPGRADE);
    this.#isOpen = true;
    this.#flush();
  }

  #answer(number: number, response: RawResponse): void {
    // An answer may cross its cancel.
    const call = this.#calls.get(number);
    if (!call) return;
    this.#remove(call);
    call.resolve(response);
  }

  /** No call is written before the server has accepted the channel, so a failure until then leaves no doubt. */
  readonly #flush = (): void => {
    if (!this.#isOpen) return;
    let frames = "";
    for (const call of this.#unsent) {
      if (!this.#calls.has(call.number)) continue;
      call.isSent = true;
      frames += callFrame(call.number, call.exchange);
      if (frames.length < MAX_WRITE_CHARACTERS) continue;
      this.#socket?.write(frames);
      frames = "";
    }
    this.#unsent = [];
    if (frames) this.#socket?.write(frames);
  };

  /** The frame is written at once, because an exiting process has no next tick in which to end its long polls. */
  #cancel(call: Call): void {
    if (call.isSent) this.#socket?.write(cancelFrame(call.number));
    this.#remove(call);
  }

  #remove(call: Call): void {
    call.forgetAbort();
    this.#calls.delete(call.number);
    if (this.#calls.size > 0) return;
    if (this.#closesWhenIdle) this.#disconnect();
    else this.#socket?.unref();
  }

  #fail(call: Call, cause: string): void {
    this.#cancel(call);
    const error =
      cause === NO_UPGRADE
        ? new ActaError(this.#owner?.tooOld ?? `${PRIVATE_HOST} is of an earlier release than this client`)
        : new UnavailableError(`no response from ${PRIVATE_HOST} (${cause})`);
    call.resolve({ error, why: call.isSent ? "unknown" : "unsent" });
  }

  #failAll(cause: string): void {
    this.#silentMs = undefined;
    this.#disconnect();
    for (const call of this.#calls.values()) this.#fail(call, cause);
  }

  #disconnect(): void {
    this.#socket?.destroy();
    this.#socket = undefined;
    this.#isOpen = false;
    this.#unsent = [];
  }

  #tick(): void {
    this.#nowMs += TICK_MS;
    for (const call of this.#calls.values()) if (call.deadlineMs <= this.#nowMs) this.#fail(call, "timed out");
    if (this.#socket && (this.#calls.size > 0 || this.#silentMs !== undefined)) return this.#noteSilence();
    clearInterval(this.#ticker);
    this.#ticker = undefined;
  }

  /** Until the channel is open, the request for it stands for the ping. */
  #noteSilence(): void {
    this.#silentMs = (this.#silentMs ?? 0) + TICK_MS;
    if (this.#silentMs === PING_AFTER_MS && this.#isOpen) this.#socket?.write(callFrame(PING_NUMBER, PING));
    if (this.#silentMs < HUNG_AFTER_MS) return;
    this.#owner?.onHang();
    this.#failAll("it has hung");
  }
}
