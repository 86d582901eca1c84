// The proxy that the environment names for the server, and tunnels through it.

import http from "node:http";
import https from "node:https";
import { BlockList, isIP } from "node:net";
import type { Duplex } from "node:stream";
import tls from "node:tls";
import { ValidationError } from "./errors.js";
import { clearTimeout, setTimeout } from "./timers.js";

export interface Proxy {
  host: string;
  isSecure: boolean;
  target: { hostname: string; port: string; servername: string };
  headers: Record<string, string>;
}

const LOOPBACK = ["localhost", "127.0.0.0/8", "::1"];
const TUNNEL_MS = 10_000;

/** No message quotes the variable's value, which may hold a password. */
export function findProxy(server: URL): Proxy | undefined {
  const { env } = process;
  // Under CGI, HTTP_PROXY is a header of the request.
  const upper = (name: string) => (name === "http_proxy" && env.REQUEST_METHOD ? undefined : env[name.toUpperCase()]);
  const read = (name: string) => env[name] ?? upper(name) ?? "";
  const name = [`${server.protocol.slice(0, -1)}_proxy`, "all_proxy"].find(read);
  const exceptions = (env.no_proxy || env.NO_PROXY || "").toLowerCase().match(/[^\s,]+/g) ?? [];
  if (!name || [...LOOPBACK, ...exceptions].some((entry) => matches(entry, server))) return undefined;

  const refused = (why: string) => new ValidationError(`${name} ${why}, or add the server to no_proxy`);
  const text = read(name).includes("://") ? read(name) : `http://${read(name)}`;
  if (!/^https?:/i.test(text)) throw refused("must start with http:// or https://; change it");
  const url = URL.canParse(text) ? new URL(text) : undefined;
  // An @ after the host ends a password with an unencoded delimiter.
  if (!url || (url.pathname + url.search + url.hash).includes("@")) {
    throw refused("is not a valid URL; percent-encode its user and password");
  }
  const login = `${url.username}:${url.password}`.replace(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(parseInt(hex, 16)),
  );
  const hostname = withoutBrackets(url.hostname);
  return {
    host: url.host,
    isSecure: url.protocol === "https:",
    // Node would take the name to verify from the Host header, which is the server's.
    target: { hostname, port: url.port, servername: isIP(hostname) ? "" : hostname },
    headers: login === ":" ? {} : { "proxy-authorization": `Basic ${btoa(login)}` },
  };
}

/** An entry is `*`, an address, a network or a domain. Beyond what curl reads, it may have a port. */
function matches(entry: string, server: URL): boolean {
  const host = withoutBrackets(server.hostname).replace(/\.$/, "");
  const [, name = entry, port] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
  if (port && port !== portOf(server)) return false;
  if (name === "*") return true;
  if (!isIP(host)) return `.${host}`.endsWith(`.${name.replace(/^\*?\.|\.$/g, "")}`);
  const [address = "", prefix] = withoutBrackets(name).split("/");
  const maxBits = isIP(address) === 4 ? 32 : 128;
  if (!isIP(address) || (prefix !== undefined && !(/^\d+$/.test(prefix) && Number(prefix) <= maxBits))) return false;
  const network = new BlockList();
  network.addSubnet(address, Number(prefix ?? maxBits), familyOf(address));
  return network.check(host, familyOf(host));
}

const familyOf = (address: string) => (isIP(address) === 4 ? "ipv4" : "ipv6");
const portOf = (url: URL) => url.port || (url.protocol === "https:" ? "443" : "80");
const withoutBrackets = (host: string) => host.replace(/[[\]]/g, "");

/** Makes an agent reach an HTTPS server through the proxy. A refusal is an error with the code `HTTP <status>`. */
export function tunnel(agent: http.Agent, server: URL, proxy: Proxy, trust: tls.SecureContext | undefined): void {
  const path = `${server.hostname}:${portOf(server)}`;
  const connect = { ...proxy.target, method: "CONNECT", path, headers: { host: path, ...proxy.headers } };
  const createConnection = (options: tls.ConnectionOptions, done: (error: Error | null, socket?: Duplex) => void) => {
    const request = proxy.isSecure
      ? https.request({ ...connect, agent: new https.Agent({ secureContext: trust }) })
      : http.request({ ...connect, agent: new http.Agent() });
    const failure = (code: string) => Object.assign(new Error(code), { code });
    const timer = setTimeout(() => request.destroy(failure("timed out while connecting")), TUNNEL_MS);
    request.on("close", () => clearTimeout(timer));
    request.on("error", done);
    request.on("connect", ({ statusCode = 0 }, socket) => {
      if (statusCode >= 200 && statusCode < 300) return done(null, tls.connect({ ...options, socket }));
      socket.destroy();
      done(failure(`HTTP ${statusCode}`));
    });
    request.end();
  };
  Object.assign(agent, { createConnection });
}
