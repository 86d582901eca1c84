// Servers that misbehave, and a proxy that disturbs the traffic to a real one.

import { once } from "node:events";
import http from "node:http";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";

/** Listens on a free loopback port until the test ends. */
export async function listen(context, server) {
  const sockets = new Set();
  server.on("connection", (socket) => sockets.add(socket.on("error", () => undefined)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `http://127.0.0.1:${server.address().port}`;
}

/** Gives `relay` each exchange: `pass()` lets it through, and `forward()` only opens the real request. */
async function relayTo(context, target, relay, prefix = "") {
  const server = http.createServer((incoming, outgoing) => {
    const path = incoming.url.startsWith(prefix) ? incoming.url.slice(prefix.length) : "/outside";
    const cut = () => incoming.socket.destroy();
    const forward = () => {
      const headers = { ...incoming.headers, host: new URL(target.url).host };
      return http.request(target.url + path, { method: incoming.method, agent: false, headers }).on("error", cut);
    };
    const pass = async () => {
      const [response] = await once(incoming.pipe(forward()), "response");
      pipeline(response, outgoing.writeHead(response.statusCode, response.headers), () => undefined);
    };
    relay({ incoming, outgoing, path, forward, pass }).catch(cut);
  });
  return (await listen(context, server)) + prefix;
}

/**
 * `disturb(request)` may return `"drop"` to lose the request, `"lose"` to lose the response, `"hang"` to withhold the
 * response, or a status to answer with. It may also return a function, which gets the response and can delay it.
 */
export async function startProxy(context, target, disturb = () => undefined, prefix = "") {
  const requests = [];
  const relay = async ({ incoming, outgoing, path, forward }) => {
    const bytes = await buffer(incoming);
    const { method, headers, socket } = incoming;
    const route = path.split("?")[0].split("/").at(-1);
    const body = bytes.length > 0 && headers["content-type"] === "application/json" ? JSON.parse(bytes) : undefined;
    const request = { method, route, headers, socket, size: bytes.length, url: path, body };
    requests.push(request);
    const fault = await disturb(request);
    if (fault === "drop") return socket.destroy();
    if (typeof fault === "number")
      return outgoing.writeHead(fault, { "content-type": "text/html" }).end("<h1>proxy</h1>");
    const [response] = await once(forward().end(bytes), "response");
    const answer = await buffer(response);
    request.applied = true;
    if (typeof fault === "function") await fault(String(answer));
    if (fault === "lose") socket.destroy();
    else if (fault !== "hang")
      outgoing.writeHead(response.statusCode, { ...response.headers, connection: "keep-alive" }).end(answer);
  };
  const url = await relayTo(context, target, relay, prefix);
  return { url, requests, sent: (route) => requests.filter((request) => request.route === route) };
}

/** Applies a fault to the first request of each of the routes. */
export function first(fault, ...routes) {
  const left = new Set(routes);
  return ({ route }) => (left.delete(route) ? fault : undefined);
}

/** Renames a field, so that the server refuses it as one that does not know it. */
export async function startServerWithout(context, target, field) {
  const unknown = field.toUpperCase();
  const url = await relayTo(context, target, async ({ incoming, outgoing, forward }) => {
    const body = String(await buffer(incoming)).replaceAll(`"${field}"`, `"${unknown}"`);
    const [response] = await once(forward().end(body), "response");
    const text = String(await buffer(response)).replaceAll(unknown, field);
    outgoing.writeHead(response.statusCode, response.headers).end(text);
  });
  return { url };
}

/** Leaves each upload and download to `relay`, and lets the rest through. */
export async function startFileProxy(context, target, relay) {
  const isTransfer = ({ path }) => /\/uploads\?|\/attachments[/?]/.test(path);
  return {
    url: await relayTo(context, target, (exchange) => (isTransfer(exchange) ? relay(exchange) : exchange.pass())),
  };
}
