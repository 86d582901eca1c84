// The way from one thread to a private server that is running.

import { HttpTransport } from "../http-transport.js";
import type { Address, Exchange, Transport } from "../transport.js";
import { Channel, type Owner } from "./channel.js";

const PING: Exchange = { method: "GET", path: "/private/ping" };

/** Calls take the channel. Files take HTTP, on connections of their own, so that they hold up nothing. */
export class ChildTransport extends HttpTransport {
  readonly #channel: Channel;

  constructor(address: Address, owner: Owner = {}) {
    super(address, { warn: () => undefined });
    this.#channel = new Channel(address, owner);
  }

  override close(): void {
    super.close();
    this.#channel.close();
  }

  override exchange(...all: Parameters<Transport["exchange"]>): ReturnType<Transport["exchange"]> {
    const [exchange, signal] = all;
    if (exchange.upload || exchange.receive) return super.exchange(...all);
    if (!exchange.unrepeatable) return this.#channel.call(exchange, signal);
    // The child may have died unnoticed. A call that was written to its channel would then be in doubt.
    return this.#channel
      .call(PING, signal)
      .then((pong) => ("status" in pong ? this.#channel.call(exchange, signal) : { error: pong.error, why: "unsent" }));
  }
}
