// One HTTP exchange, through the pool, the proxy support and the trust store of Node.js.

import http from "node:http";
import https from "node:https";
import { isIP, type Socket } from "node:net";
import { createSecureContext } from "node:tls";
import { urlToHttpOptions } from "node:url";
import { ActaError, UnavailableError, ValidationError } from "../model/errors.js";
import { Countdown } from "../model/time.js";
import { onAbort, pause } from "../runtime/bounds.js";
import { clearTimeout, setTimeout } from "../runtime/timers.js";
import { VERSION } from "../version.js";
import { LocalSecret } from "./local-secret.js";
import { findProxy } from "./proxy.js";
import { BYTES, readBody, writeBody } from "./streaming.js";
import {
  type Address,
  BYTES_PER_MS,
  LEDGER_HEADER,
  PRIVATE_HOST,
  type Result,
  type Transport,
  type Try,
  TRY_MS,
  tryMsOf,
} from "./transport.js";

/** It has a status if a proxy has refused a tunnel. */
type RequestError = NodeJS.ErrnoException & { statusCode?: number };
type SecretOf = (socket: Socket) => Promise<string | undefined>;

const WITHDRAWAL_MS = 250;
const CONNECT_MS = 5000;
// The server drops a connection after 75 s without a request.
const IDLE_MS = 55_000;
const TLS_FAULT = /CERT|^UNABLE_TO_|^ERR_TLS_|^ERR_SSL_|^EPROTO$/;

export class HttpTransport implements Transport {
  readonly host: string;
  readonly isPrivate: boolean;
  readonly #address: Address;
  readonly #token: string;
  /** Stands in for a token. */
  readonly #local: LocalSecret | undefined;
  readonly #prefix: string;
  readonly #module: typeof http | typeof https;
  readonly #target: http.RequestOptions;
  readonly #headers: Record<string, string>;
  readonly #pooled: http.Agent;
  readonly #fresh: http.Agent;

  constructor(address: Address) {
    const { token, ca, isPrivate = false } = address;
    const url = parseUrl(address.url);
    if (typeof token !== "string" || !/^[\x21-\x7e]*$/.test(token.trim())) {
      throw new ValidationError("the token has invalid characters; use one from `orchestrator tokens create`");
    }
    if (ca?.some((pem) => !pem.includes("-----BEGIN"))) {
      throw new ValidationError("ca must be the contents of a PEM file, not its path");
    }
    const { hostname, port } = urlToHttpOptions(url);
    const proxy = findProxy(url);
    const host = proxy ? `${url.host} through the proxy ${proxy.host}` : url.host;
    this.host = isPrivate ? PRIVATE_HOST : host;
    this.isPrivate = isPrivate;
    this.#address = { ...address, url: url.href };
    this.#token = token.trim();
    this.#prefix = url.pathname.replace(/\/+$/, "");
    this.#module = url.protocol === "https:" ? https : http;
    this.#target = { hostname, port };
    this.#headers = { "user-agent": `acta-typescript/${VERSION}`, "content-type": "application/json" };
    if (this.#token) this.#headers.authorization = `Bearer ${this.#token}`;
    const options: https.AgentOptions = {
      timeout: IDLE_MS,
      proxyEnv: proxy && { http_proxy: proxy.href, https_proxy: proxy.href },
      // As in curl, any trusted certificate may end a chain.
      secureContext: this.#module === https ? createSecureContext({ ca, allowPartialTrustChain: true }) : undefined,
    };
    // An agent unreferences its idle sockets, so they do not keep the process alive.
    this.#pooled = new this.#module.Agent({ ...options, keepAlive: true });
    this.#fresh = new this.#module.Agent(options);
    this.#local = this.#token ? undefined : LocalSecret.at(url);
    for (const agent of [this.#pooled, this.#fresh]) this.#local?.guide(agent);
  }

  url(): string {
    return this.#address.url;
  }

  /** A token can report only its own workers. */
  place(ledger: string): string {
    return this.#token && !this.isPrivate ? `${ledger} ${this.#token}` : ledger;
  }

  followAddress(listener: (address: Address) => void): () => void {
    listener(this.#address);
    return () => undefined;
  }

  redact(text: string): string {
    const token = this.#token || this.#local?.latest();
    return token ? text.replaceAll(token, "[token]") : text;
  }

  close(): void {
    this.#closeIdle();
  }

  #closeIdle(): void {
    for (const socket of Object.values(this.#pooled.freeSockets).flat()) socket?.destroy();
  }

  exchange(...all: Try): Result {
    return this.#local ? this.#tryWithSecret(this.#local, ...all) : this.#try(undefined, ...all);
  }

  /** A connection that was made just as the server started or stopped has no secret. A 401 has changed nothing. */
  async #tryWithSecret(local: LocalSecret, ...all: Try): Result {
    for (let hasPaused = false; ;) {
      let used: { socket: Socket; secret: string | undefined } | undefined;
      const secretOf = async (socket: Socket) => (used = { socket, secret: await local.of(socket) }).secret;
      const result = await this.#try(secretOf, ...all);
      if (!("status" in result) || result.status !== 401 || !used) return result;
      used.socket.destroy();
      const found = await local.find();
      if (found && found.secret !== used.secret) continue;
      if (found || hasPaused || !local.latest()) return result;
      // A server withdraws its secret a moment before it stops listening.
      await pause(WITHDRAWAL_MS, all[1]);
      hasPaused = true;
    }
  }

  #try(secretOf: SecretOf | undefined, ...[exchange, signal, onLookup]: Try): Result {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const { upload, receive, heldMs = 0 } = exchange;
      const fileHeaders = upload && { "content-type": BYTES, "content-length": upload.size };
      const headers = exchange.ledger ? { [LEDGER_HEADER]: exchange.ledger } : {};
      // V8 is slow with objects that begin with a spread and then get more members.
      const request = this.#module.request({
        method: exchange.method,
        path: this.#prefix + exchange.path,
        headers: Object.assign(headers, this.#headers, fileHeaders, exchange.headers),
        agent: exchange.unrepeatable ? this.#fresh : this.#pooled,
        ...this.#target,
      });
      let connected = false;
      let receiving = false;
      let lookup: string | undefined;
      const finish = () => {
        timer.end();
        answerTimer.end();
        clearTimeout(connectTimer);
        forget();
        if (lookup) onLookup(undefined);
      };
      // Node's own error is not passed on as a cause: that of a parser holds raw bytes, which may echo the request.
      const fail = (code: string, stale = false) => {
        finish();
        request.destroy();
        if (code === "HTTP 407") return resolve({ status: 407, headers: {}, text: "" });
        if (TLS_FAULT.test(code)) {
          const advice = "check the URL, or give the server's CA in `ca` or NODE_EXTRA_CA_CERTS";
          reject(new ActaError(`no trusted connection to ${this.host} (${code}); ${advice}`));
        }
        const server = this.isPrivate ? this.host : `\`orchestrator serve\` at ${this.host}`;
        const error = new UnavailableError(lookup ?? `no response from ${server} (${code})`);
        resolve({ error, why: stale ? "stale" : connected ? "unknown" : "unsent" });
      };
      const abort = (reason: Error) => {
        finish();
        reject(reason);
        request.destroy();
        // Do as `giveUp` does, since a caller with a short timeout aborts each try before the try times out.
        if (signal.aborted) this.#closeIdle();
      };
      // After a failover the other kept-alive sockets are as silent, and each would cost another try.
      const giveUp = () => {
        this.#closeIdle();
        fail("timed out");
      };
      const tryMs = tryMsOf(exchange);
      const timer = new Countdown(heldMs + tryMs, giveUp);
      // A kept-alive socket must begin to answer sooner, which leaves the call time for a try on a new one.
      const answerMs = Math.max(tryMs, TRY_MS) / 3 + (upload?.size ?? 0) / BYTES_PER_MS;
      const answerTimer = new Countdown(heldMs + answerMs, giveUp);
      timer.restart();
      const connectTimer = request.reusedSocket
        ? undefined
        : setTimeout(fail, CONNECT_MS, "timed out while connecting");
      const forget = onAbort(signal, () => abort(signal.reason as Error));

      const send = (secret?: string) => {
        if (request.destroyed) return;
        if (secret) request.setHeader("authorization", `Bearer ${secret}`);
        if (upload) writeBody(request, upload, timer).catch(abort);
        else request.end(exchange.body);
      };

      request.on("socket", (socket) => {
        secretOf?.(socket).then(send).catch(abort);
        connected = !socket.connecting;
        if (connected || request.destroyed) return clearTimeout(connectTimer);
        const hostname = this.#target.hostname ?? "";
        if (!isIP(hostname) && !this.#local?.has(socket)) {
          // Node.js looks names up in the pool that also serves the application's files and cryptography.
          lookup = `the name ${hostname} is still being looked up; DNS is slow, or this process's thread pool is full`;
          onLookup(lookup);
          socket.once("lookup", () => onLookup((lookup = undefined)));
        }
        socket.once("connect", () => {
          connected = true;
          clearTimeout(connectTimer);
        });
      });
      request.on("finish", () => {
        if (request.reusedSocket) answerTimer.restart();
      });
      request.on("error", ({ code = "connection failed", statusCode }: RequestError) => {
        // A repeat must not begin while the sink is busy, so `readBody` reports this.
        if (receiving) return;
        const isStale = request.reusedSocket && (code === "ECONNRESET" || code === "EPIPE");
        fail(statusCode ? `HTTP ${statusCode}` : code, isStale);
      });
      request.on("response", (response) => {
        answerTimer.end();
        const succeed = (text?: string) => {
          finish();
          resolve({ status: response.statusCode ?? 0, headers: response.headers as NodeJS.Dict<string>, text });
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
      if (!secretOf) send();
    });
  }
}

/** No message quotes the URL, because a mistaken one may hold the token. */
function parseUrl(text: string): URL {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) {
    throw new ValidationError(
      "the server's URL must be valid, and start with http:// or https://; " +
        "a database's starts with sqlite:, file: or postgres://",
    );
  }
  const url = new URL(text);
  if (url.username || url.password || url.search || url.hash) {
    throw new ValidationError("the server's URL must have no credentials, query or fragment; pass a token as `token`");
  }
  return url;
}
