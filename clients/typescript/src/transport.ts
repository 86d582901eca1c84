// One HTTP exchange. Only this file sees the token.

import http from "node:http";
import https from "node:https";
import { urlToHttpOptions } from "node:url";
import { onAbort } from "./bounds.js";
import { ActaError, UnavailableError, ValidationError } from "./errors.js";
import { BYTES, readBody, type Sink, type Upload, writeBody } from "./streaming.js";
import { Countdown } from "./time.js";
import { VERSION } from "./version.js";

export interface Exchange {
  method: "GET" | "POST" | "PUT" | "DELETE";
  path: string;
  body?: string | undefined;
  /** A file as the body. */
  upload?: Upload | undefined;
  /** Called when a response with a file begins, for the sink that takes it. */
  receive?: (() => Sink) | undefined;
  headers?: Record<string, string> | undefined;
  /** The longest time for one try, from connecting to the last byte. For a file, it is the longest pause. */
  tryMs?: number | undefined;
  /** A repeat could apply the request twice, so it gets a new connection, which cannot be stale. */
  unrepeatable?: boolean;
}

export interface RawResponse {
  status: number;
  headers: NodeJS.Dict<string[]>;
  /** `undefined` if the body went to the exchange's sink. */
  text: string | undefined;
}

/** A try without a response. */
export interface NoResponse {
  error: UnavailableError;
  /** `unsent`: there was no connection. `stale`: the server had closed a kept-alive one. */
  why: "unsent" | "stale" | "unknown";
}

const TRY_MS = 30_000;
const CONNECT_MS = 5000;
// The server drops a connection after 75 s without a request.
const IDLE_MS = 55_000;
const TLS_FAULT = /CERT|^UNABLE_TO_|^ERR_TLS_|^ERR_SSL_|^EPROTO$/;

export class Transport {
  readonly host: string;
  readonly #token: string;
  readonly #prefix: string;
  readonly #module: typeof http | typeof https;
  readonly #target: http.RequestOptions;
  readonly #headers: Record<string, string>;
  readonly #pooled: http.Agent;
  readonly #fresh: http.Agent;

  constructor(address: string | URL, token: string, ca: Buffer[] | undefined) {
    const url = parseUrl(String(address));
    if (typeof token !== "string" || !/^[\x21-\x7e]*$/.test(token.trim())) {
      throw new ValidationError("the token has invalid characters; use one from `orchestrator tokens create`");
    }
    if (ca?.some((pem) => !pem.includes("-----BEGIN"))) {
      throw new ValidationError("ca must be the contents of a PEM file, not its path");
    }
    const { hostname, port } = urlToHttpOptions(url);
    this.host = url.host;
    this.#token = token.trim();
    this.#prefix = url.pathname.replace(/\/+$/, "");
    this.#module = url.protocol === "https:" ? https : http;
    this.#target = { hostname, port };
    this.#headers = { "user-agent": `acta-typescript/${VERSION}`, "content-type": "application/json" };
    if (this.#token) this.#headers.authorization = `Bearer ${this.#token}`;
    const trust = ca === undefined ? {} : { ca };
    // An agent unreferences its idle sockets, so they do not keep the process alive.
    this.#pooled = new this.#module.Agent({ keepAlive: true, timeout: IDLE_MS, ...trust });
    this.#fresh = new this.#module.Agent(trust);
  }

  /** Removes the token from text that a server or proxy has written. */
  redact(text: string): string {
    return this.#token ? text.replaceAll(this.#token, "[token]") : text;
  }

  closeIdle(): void {
    for (const socket of Object.values(this.#pooled.freeSockets).flat()) socket?.destroy();
  }

  exchange(exchange: Exchange, signal: AbortSignal): Promise<RawResponse | NoResponse> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const { upload, receive } = exchange;
      const fileHeaders = upload && { "content-type": BYTES, "content-length": upload.size };
      const request = this.#module.request({
        ...this.#target,
        method: exchange.method,
        path: this.#prefix + exchange.path,
        headers: { ...this.#headers, ...fileHeaders, ...exchange.headers },
        agent: exchange.unrepeatable ? this.#fresh : this.#pooled,
      });
      let connected = true;
      let receiving = false;
      let connectTimer: NodeJS.Timeout | undefined;
      const finish = () => {
        timer.end();
        clearTimeout(connectTimer);
        forget();
      };
      // Node's own error is not passed on as a cause: that of a parser holds raw bytes, which may echo the request.
      const fail = (code: string, stale = false) => {
        finish();
        request.destroy();
        if (TLS_FAULT.test(code)) {
          reject(
            new ActaError(
              `no trusted connection to ${this.host} (${code}); check the URL, or pass the server's CA as \`ca\``,
            ),
          );
        }
        const error = new UnavailableError(`no response from \`orchestrator serve\` at ${this.host} (${code})`);
        resolve({ error, why: stale ? "stale" : connected ? "unknown" : "unsent" });
      };
      const abort = (reason: Error) => {
        finish();
        reject(reason);
        request.destroy();
      };
      const timer = new Countdown(exchange.tryMs ?? TRY_MS, () => fail("timed out"));
      timer.restart();
      const forget = onAbort(signal, () => abort(signal.reason as Error));

      request.on("socket", (socket) => {
        if (!socket.connecting || request.destroyed) return;
        connected = false;
        connectTimer = setTimeout(fail, CONNECT_MS, "timed out while connecting");
        socket.once("connect", () => {
          connected = true;
          clearTimeout(connectTimer);
        });
      });
      request.on("error", ({ code = "connection failed" }: NodeJS.ErrnoException) => {
        // A repeat must not begin while the sink is busy, so `readBody` reports this.
        if (receiving) return;
        fail(code, request.reusedSocket && (code === "ECONNRESET" || code === "EPIPE"));
      });
      request.on("response", (response) => {
        const succeed = (text?: string) => {
          finish();
          resolve({ status: response.statusCode ?? 0, headers: response.headersDistinct, text });
          // The server has refused a file before its end.
          if (!request.writableEnded) request.destroy();
        };
        const cut = () => fail("the response was cut short");
        if (receive && response.statusCode === 200 && response.headers["content-type"] === BYTES) {
          receiving = true;
          readBody(response, receive, timer).then((complete) => (complete ? succeed() : cut()), abort);
          return;
        }
        const chunks: Buffer[] = [];
        response.on("data", (chunk: Buffer) => chunks.push(chunk));
        response.on("error", cut);
        response.on("end", () => succeed(Buffer.concat(chunks).toString()));
      });
      if (upload) writeBody(request, upload, timer).catch(abort);
      else request.end(exchange.body);
    });
  }
}

/** No message quotes the URL, because a mistaken one may hold the token. */
function parseUrl(text: string): URL {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) {
    throw new ValidationError("the server's URL must be valid, and start with http:// or https://");
  }
  const url = new URL(text);
  if (url.username || url.password || url.search || url.hash) {
    throw new ValidationError("the server's URL must have no credentials, query or fragment; pass a token as `token`");
  }
  return url;
}
