// The socket of a channel. It asks for the upgrade from HTTP, and then reads answers.

import net from "node:net";
import type { Address, RawResponse } from "../transport/transport.js";
import { AnswerReader } from "./frames.js";

export interface Listener {
  /** Frames may be written from now on. */
  onOpen(): void;
  onBytes(): void;
  onAnswer(number: number, response: RawResponse): void;
  /** Called at most once, and not after the socket's `destroy`. */
  onLost(cause: string): void;
}

/** The cause if the server is there, and knows no channel. */
export const NO_UPGRADE = "no upgrade";

const BUFFER_BYTES = 64 * 1024;

export function connect({ url, token }: Address, listener: Listener): net.Socket {
  const { hostname, port, host } = new URL(url);
  const reader = new AnswerReader((number, response) => listener.onAnswer(number, response));
  const lose = (cause: string) => {
    socket.destroy();
    listener.onLost(cause);
  };

  // Nothing follows the response's head, because no call is sent before it has come.
  let head = "";
  let read = (chunk: Buffer) => {
    head += chunk.toString("latin1");
    if (!head.includes("\r\n\r\n")) return;
    const status = /^HTTP\/1\.1 (\d+)/.exec(head)?.[1];
    // The child may have died just now, and another program may have its port.
    if (status === undefined || status === "401") return lose("another program has its port");
    if (status !== "101") return lose(NO_UPGRADE);
    read = (frames) => reader.read(frames);
    listener.onOpen();
  };

  // `onread` bypasses the socket's stream, and its allocation for each chunk.
  const buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  const callback = (length: number) => {
    listener.onBytes();
    try {
      read(buffer.subarray(0, length));
    } catch {
      lose("an answer cannot be read");
    }
    return true;
  };
  const socket = net.connect({ host: hostname, port: Number(port), noDelay: true, onread: { buffer, callback } });
  socket.on("error", ({ code = "connection failed" }: NodeJS.ErrnoException) => lose(code));
  socket.on("end", () => lose("the connection was closed"));
  const headers = `Host: ${host}\r\nAuthorization: Bearer ${token}\r\nConnection: upgrade\r\nUpgrade: acta-channel`;
  socket.write(`GET /private/channel HTTP/1.1\r\n${headers}\r\n\r\n`);
  return socket;
}
