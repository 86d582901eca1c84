// Sends a client's requests to its private server, which the first request starts.

import { ActaError, UnavailableError } from "../model/errors.js";
import { startTimer } from "../model/time.js";
import { onAbort, type Signal } from "../runtime/bounds.js";
import type { Logger } from "../runtime/logger.js";
import { type Address, type NoResponse, PRIVATE_HOST, type Transport, TRY_MS } from "../transport/transport.js";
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

  /** Names the server in an isolated handler's process. */
  key(): string {
    return this.#server.key();
  }

  /** That of the private server, unless none is running. Each replacement has a new object. */
  address(): Address | undefined {
    return this.#server.address();
  }

  followAddress(listener: (address: Address | undefined) => void): () => void {
    this.#server.listeners.add(listener);
    listener(this.#server.address());
    return () => void this.#server.listeners.delete(listener);
  }

  start(): Promise<StartFailure | undefined> {
    return this.#server.start();
  }

  tell(line: string): void {
    this.#server.tell(line);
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

  exchange(...all: Parameters<Transport["exchange"]>): ReturnType<Transport["exchange"]> {
    this.#server.noteUse(this.#logger);
    if (!this.#isOpen) this.#server.openClients++;
    this.#isOpen = true;
    return this.#send(...all);
  }

  #send(...[exchange, signal, onLookup]: Parameters<Transport["exchange"]>): ReturnType<Transport["exchange"]> {
    const child = this.#server.transport();
    if (child) {
      const result = child.exchange(exchange, signal, onLookup);
      // The client was closed while the child was starting.
      if (this.#server.openClients === 0) child.close();
      return result;
    }
    return this.#awaitStart(signal, exchange.tryMs ?? TRY_MS).then((failure) =>
      failure ? toNoResponse(failure) : this.#send(exchange, signal, onLookup),
    );
  }

  /** The child does not keep the process alive. This wait's timer does. */
  #awaitStart(signal: Signal, limitMs: number): Promise<StartFailure | undefined> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const finish = () => {
        cancel();
        forget();
      };
      const cancel = startTimer(limitMs, () => {
        finish();
        resolve(TOO_SLOW);
      });
      const forget = onAbort(signal, () => {
        finish();
        reject(signal.reason as Error);
      });
      this.start().finally(finish).then(resolve, reject);
    });
  }
}

function toNoResponse({ message, isLasting }: StartFailure): NoResponse {
  return { error: isLasting ? new ActaError(message) : new UnavailableError(message), why: "unsent" };
}
