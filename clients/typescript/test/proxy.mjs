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

/**
 * `disturb(request)` may return `"drop"` to lose the request, `"lose"` to lose the response, `"hang"` to withhold the
 * response, or a status to answer with.
 */
export async function startProxy(context, target, disturb = () => undefined, prefix = "") {
  const requests = [];
  const forward = async (incoming, outgoing) => {
    const bytes = await buffer(incoming);
    const path = incoming.url.startsWith(prefix) ? incoming.url.slice(prefix.length) : "/outside";
    const { method, headers, socket } = incoming;
    const route = path.split("?")[0].split("/").at(-1);
    const request = {
      method,
      route,
      headers,
      socket,
      size: bytes.length,
      url: path,
      body: bytes.length > 0 && headers["content-type"] === "application/json" ? JSON.parse(bytes) : undefined,
    };
    requests.push(request);
    const fault = await disturb(request);
    if (fault === "drop") return socket.destroy();
    if (typeof fault === "number")
      return outgoing.writeHead(fault, { "content-type": "text/html" }).end("<h1>proxy</h1>");
    const sent = http.request(target.url + path, {
      method,
      agent: false,
      headers: { ...headers, host: new URL(target.url).host },
    });
    const [response] = await once(sent.end(bytes), "response");
    const body = await buffer(response);
    request.applied = true;
    if (fault === "lose") socket.destroy();
    else if (fault !== "hang")
      outgoing.writeHead(response.statusCode, { ...response.headers, connection: "keep-alive" }).end(body);
  };
  const server = http.createServer((incoming, outgoing) =>
    forward(incoming, outgoing).catch(() => incoming.socket.destroy()),
  );
  const url = (await listen(context, server)) + prefix;
  return { url, requests, sent: (route) => requests.filter((request) => request.route === route) };
}

/** Applies a fault to the first request of each of the routes. */
export function first(fault, ...routes) {
  const left = new Set(routes);
  return ({ route }) => (left.delete(route) ? fault : undefined);
}

/** A proxy that streams. `relay` gets each upload and download: `pass()` lets it through, and `forward()` only opens the real request. */
export function startFileProxy(context, target, relay) {
  const server = http.createServer((incoming, outgoing) => {
    const forward = () => {
      const headers = { ...incoming.headers, host: new URL(target.url).host };
      const sent = http.request(target.url + incoming.url, { method: incoming.method, agent: false, headers });
      return sent.on("error", () => incoming.socket.destroy());
    };
    const pass = () =>
      incoming.pipe(forward()).on("response", (response) => {
        pipeline(response, outgoing.writeHead(response.statusCode, response.headers), () => undefined);
      });
    if (!/\/uploads\?|\/attachments[/?]/.test(incoming.url)) return pass();
    relay({ incoming, outgoing, forward, pass }).catch(() => incoming.socket.destroy());
  });
  return listen(context, server).then((url) => ({ url }));
}
