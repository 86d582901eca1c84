// Sends a client's requests to its private server, which the first request starts.

import { ActaError, UnavailableError } from "../model/errors.js";
import { type Signal, within } from "../runtime/bounds.js";
import type { Logger } from "../runtime/logger.js";
import { type Address, PRIVATE_HOST, type Result, type Transport, type Try, TRY_MS } from "../transport/transport.js";
import type { StartFailure } from "./launcher.js";
import { type Outbox, PrivateServer } from "./server.js";

const TOO_SLOW: StartFailure = { message: "the private server is still starting", isLasting: false };

export class PrivateTransport implements Transport {
  readonly host = PRIVATE_HOST;
  readonly isPrivate = true;
  readonly #url: string;
  readonly #logger: Logger;
  readonly #server: PrivateServer;
  #isOpen = false;

  constructor(url: string, logger: Logger, outboxes: Outbox[]) {
    this.#url = url;
    this.#logger = logger;
    this.#server = PrivateServer.of(url, outboxes);
  }

  url(): string {
    return this.#url;
  }

  place(ledger: string): string {
    return ledger;
  }

  server(): PrivateServer {
    return this.#server;
  }

  followAddress(listener: (address: Address | undefined) => void): () => void {
    this.#server.listeners.add(listener);
    listener(this.#server.address());
    return () => void this.#server.listeners.delete(listener);
  }

  redact(text: string): string {
    return this.#server.transport()?.redact(text) ?? text;
  }

  /** The last client closes the channel, after which the server lets go of its database. */
  close(): void {
    if (this.#isOpen) this.#server.openClients--;
    this.#isOpen = false;
    if (this.#server.openClients === 0) this.#server.transport()?.close();
  }

  exchange(...all: Try): Result {
    this.#server.noteUse(this.#logger);
    if (!this.#isOpen) this.#server.openClients++;
    this.#isOpen = true;
    return this.#send(...all);
  }

  #send(...[exchange, signal, onLookup]: Try): Result {
    const child = this.#server.transport();
    if (child) {
      const result = child.exchange(exchange, signal, onLookup);
      // The client was closed while the child was starting.
      if (this.#server.openClients === 0) child.close();
      return result;
    }
    return this.#awaitStart(signal, exchange.tryMs ?? TRY_MS).then((failure) => {
      if (!failure) return this.#send(exchange, signal, onLookup);
      const { message, isLasting } = failure;
      return { error: isLasting ? new ActaError(message) : new UnavailableError(message), why: "unsent" };
    });
  }

  /** The child does not keep the process alive. This wait's timer does. */
  async #awaitStart(signal: Signal, limitMs: number): Promise<StartFailure | undefined> {
    signal.throwIfAborted();
    const started = this.#server.start().then((failure) => ({ failure }));
    const result = await within(limitMs, started, signal);
    return result ? result.failure : TOO_SLOW;
  }
}
