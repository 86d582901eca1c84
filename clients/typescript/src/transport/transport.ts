// One try at a request, whichever way it travels.

import type { ActaError } from "../model/errors.js";
import type { Signal } from "../runtime/bounds.js";
import type { Sink, Upload } from "./streaming.js";

export interface Exchange {
  method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  path: string;
  body?: string | undefined;
  /** A file as the body. */
  upload?: Upload | undefined;
  /** Called when a response with a file begins, for the sink that takes it. */
  receive?: (() => Sink) | undefined;
  headers?: Record<string, string> | undefined;
  /** The id of the ledger that the request is meant for, or `unknown`. A server with another ledger refuses it. */
  ledger?: string | undefined;
  /** The longest time for one try, from connecting to the last byte. For a file, it is the longest pause. A large body adds to it. */
  tryMs?: number | undefined;
  /** How long the server may hold the request on purpose. It adds to the bounds of a try. */
  heldMs?: number | undefined;
  /** A repeat could apply the request twice, so it must not be sent on a connection that may be stale. */
  unrepeatable?: boolean | undefined;
}

export interface RawResponse {
  status: number;
  headers: NodeJS.Dict<string>;
  /** `undefined` if the body went to the exchange's sink. */
  text: string | undefined;
  /** It is from a ledger of the test kit, to which a client must not be tied. */
  isOfTest?: boolean;
}

/** A try without a response. */
export interface NoResponse {
  /** An `UnavailableError`, unless another try cannot help. */
  error: ActaError;
  /** `unsent`: none of it can have reached the server. `stale`: the server had closed a kept-alive one. */
  why: "unsent" | "stale" | "unknown";
}

/** `onLookup` gets a description when a name's lookup begins, and `undefined` when it has ended. */
export type Try = [exchange: Exchange, signal: Signal, onLookup: (pending: string | undefined) => void];
export type Result = Promise<RawResponse | NoResponse>;

export const LEDGER_HEADER = "acta-ledger";
export const TRY_MS = 30_000;
/** Longer than the server's own limit, so that a large batch is not sent again while it is being written. */
export const MAX_TRY_MS = 130_000;
export const BYTES_PER_MS = 100;

/** Its port would tell the user nothing. */
export const PRIVATE_HOST = "the private server";

/** What any thread needs to reach a server. */
export interface Address {
  url: string;
  token: string;
  ca?: string[] | undefined;
  isPrivate?: boolean;
}

/** A client's way to its ledger. What may hold a secret is a method, so that printing a client cannot show it. */
export interface Transport {
  /** Names the server in messages. */
  readonly host: string;
  /** Whether the server is a child of this process, or of its worker. */
  readonly isPrivate: boolean;
  /** The client's URL. That of a database may hold a password. */
  url(): string;
  /** The same text for all workers of a ledger, in any language, that can report each other's deaths. */
  place(ledger: string): string;
  /**
   * Tells the address now, and whenever it changes. A private server has none while it is not running. Returns a
   * function that ends this.
   */
  followAddress(listener: (address: Address | undefined) => void): () => void;
  /** Removes the token from text that a server or proxy has written. */
  redact(text: string): string;
  /** Closes the idle connections. The next exchange opens another. */
  close(): void;
  exchange(...all: Try): Result;
}

/** How long a try may take, apart from the time for which the server holds it on purpose. */
export function tryMsOf({ tryMs = TRY_MS, body = "" }: Exchange): number {
  return Math.min(tryMs + body.length / BYTES_PER_MS, MAX_TRY_MS);
}
