// The way from one thread to a private server that is running.

import { HttpTransport } from "../transport/http-transport.js";
import type { Address, Result, Try } from "../transport/transport.js";
import { Channel, type Owner, PING } from "./channel.js";

/** Calls take the channel. Files take HTTP, on connections of their own, so that they hold up nothing. */
export class ChildTransport extends HttpTransport {
  readonly #channel: Channel;

  constructor(address: Address, owner?: Owner) {
    super(address);
    this.#channel = new Channel(address, owner);
  }

  override close(): void {
    super.close();
    this.#channel.close();
  }

  override exchange(...all: Try): Result {
    const [exchange, signal] = all;
    const isFile = Boolean(exchange.upload ?? exchange.receive);
    if (!isFile && !exchange.unrepeatable) return this.#channel.call(exchange, signal);
    // Only the channel finds a child that has hung. If it has died unnoticed, a call on the channel would be in doubt.
    return this.#channel.call(PING, signal).then((pong) => {
      if (!("status" in pong)) return { error: pong.error, why: "unsent" };
      return isFile ? super.exchange(...all) : this.#channel.call(exchange, signal);
    });
  }
}
