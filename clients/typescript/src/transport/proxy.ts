// Chooses the proxy for a server. Node's agent then forwards or tunnels through it.
//
// The agent could read the variables itself, but knows neither loopback, nor networks and bare domains in `no_proxy`.
// It would show the token to a proxy that the user has ruled out.

import { BlockList, isIP } from "node:net";
import { ValidationError } from "../model/errors.js";

const LOOPBACK = ["localhost", "127.0.0.0/8", "::1"];

/** No message quotes the variable's value, which may hold a password. */
export function findProxy(server: URL): URL | undefined {
  const { env } = process;
  // Under CGI, HTTP_PROXY is a header of the request.
  const upper = (name: string) => (name === "http_proxy" && env.REQUEST_METHOD ? undefined : env[name.toUpperCase()]);
  const read = (name: string) => env[name] ?? upper(name) ?? "";
  const name = [`${server.protocol.slice(0, -1)}_proxy`, "all_proxy"].find(read);
  const exceptions = (env.no_proxy || env.NO_PROXY || "").toLowerCase().match(/[^\s,]+/g) ?? [];
  if (!name || [...LOOPBACK, ...exceptions].some((entry) => matches(entry, server))) return undefined;

  const text = read(name).replace(/%(?![\da-f]{2})/gi, "%25");
  const url = URL.parse(text.includes("://") ? text : `http://${text}`);
  const refused = (why: string) => new ValidationError(`${name} ${why}, or add the server to no_proxy`);
  // An @ after the host ends a password with an unencoded delimiter.
  if (!url || (url.pathname + url.search + url.hash).includes("@"))
    throw refused("is not a valid URL; percent-encode its user and password");
  if (!/^https?:$/.test(url.protocol)) throw refused("must start with http:// or https://; change it");
  return url;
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
