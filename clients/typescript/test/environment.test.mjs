// Certificates, URLs and proxy variables. Every name resolves to this machine.

import assert from "node:assert/strict";
import dns from "node:dns";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { after, beforeEach, mock } from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { inspect } from "node:util";
import { listen } from "./proxy.mjs";
import { execute, fixture, node, start, test } from "./support.mjs";

const LOGIN = "ops%40corp:s3cret%3A%";
const DECODED = "ops@corp:s3cret:%";

const folder = mkdtempSync(join(tmpdir(), "acta-pki-"));
after(() => rmSync(folder, { recursive: true }));
const path = (name) => join(folder, name);
const read = (name) => readFileSync(path(name), "utf8");
for (const [name, issuer] of Object.entries({ own: "", other: "", issued: " -CA other.pem -CAkey other.key" })) {
  const names = `subjectAltName=IP:127.0.0.1${name === "own" ? ",DNS:q.acta.test" : ""}`;
  const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -addext ${names} -subj /CN=${name}`;
  await execute("openssl", `${request} -out ${name}.pem -keyout ${name}.key${issuer}`.split(" "), { cwd: folder });
  mkdirSync(path(name));
  copyFileSync(path(`${name}.pem`), path(`${name}/ca.pem`));
  await execute("openssl", ["rehash", path(name)]);
}
writeFileSync(path("both.pem"), `# é\n${read("other.pem")}# é\n${read("own.pem")}`);
setDefaultCACertificates([read("other.pem")]);

const { lookup } = dns;
mock.method(dns, "lookup", (_, ...rest) => lookup("127.0.0.1", ...rest));
beforeEach(() => {
  for (const name of Object.keys(process.env)) if (/_proxy$|^SSL_CERT_|_CA_/i.test(name)) delete process.env[name];
});

/** A server and a proxy, which answers every request with `status`. */
async function recorder(context, certificate, status = 200) {
  const seen = [];
  const record = ({ url, headers: { "proxy-authorization": login } }) =>
    seen.push(login ? [url, atob(login.slice(6))] : [url]);
  const server = certificate
    ? https.createServer({ cert: read(`${certificate}.pem`), key: read(`${certificate}.key`) })
    : http.createServer();
  server.on(
    "request",
    (request, response) => record(request) && response.writeHead(status === 200 ? 204 : status).end(),
  );
  server.on("connect", (request, socket) => {
    record(request);
    socket.write(`HTTP/1.1 ${status} Status\r\n\r\n`);
    if (status === 200) pipeline(socket, net.connect(request.url.split(":").at(-1), "127.0.0.1"), socket, () => {});
  });
  return { seen, port: new URL(await listen(context, server)).port };
}

function connect(url, variables, options) {
  Object.assign(process.env, variables);
  try {
    return fixture({ url }, { timeout: "10s", ...options });
  } finally {
    for (const name in variables) delete process.env[name];
  }
}

const call = async (...settings) => connect(...settings).client.cancel("j");

for (const [name, certificate, options] of [
  ["the server's own certificate", "own", { ca: read("own.pem") }],
  ["a bundle", "own", { ca: read("both.pem") }],
  ["a certificate without its issuer", "issued", { ca: read("issued.pem") }],
]) {
  test(`${name} is trusted`, async (context) => {
    await call(`https://127.0.0.1:${(await recorder(context, certificate)).port}`, {}, options);
  });
}

for (const variables of [
  { NODE_EXTRA_CA_CERTS: path("own.pem") },
  { NODE_USE_SYSTEM_CA: "1", SSL_CERT_FILE: path("both.pem") },
  { NODE_OPTIONS: "--use-system-ca", SSL_CERT_DIR: path("own") },
]) {
  test(`the trust store follows ${Object.keys(variables).join(" and ")}, also in the standby thread`, async (context) => {
    const server = await start({ args: ["--tls-cert", path("own.pem"), "--tls-key", path("own.key")] });
    context.after(server.stop);
    const { queue } = fixture(server, { ca: read("own.pem") });
    const { id } = await queue.enqueue(null, { name: "exit" });
    // Node.js reads the variables when it starts.
    const worker = node(context, ["test/programs/one-ledger.mjs", queue.name], { ...variables, ACTA_URL: server.url });
    await worker.ended;
    assert.match(worker.stderr, new RegExp(`has given back ${id}`));
  });
}

test("`ca` replaces the certificates of Node.js", async (context) => {
  const url = `https://127.0.0.1:${(await recorder(context, "other")).port}`;
  await call(url);
  await assert.rejects(call(url, {}, { ca: read("own.pem") }), /no trusted.*NODE_EXTRA_CA_CERTS/);
});

test("forms of a URL, of which none uses a proxy for loopback", async (context) => {
  const [server, proxy] = [await recorder(context), await recorder(context)];
  for (const start of ["HTTP://LOCALHOST", "http://[::ffff:127.0.0.1]", "http://127.0.0.1"]) {
    await call(`${start}:${server.port}/a%20b//`, { http_proxy: `127.0.0.1:${proxy.port}` });
    assert.deepEqual(server.seen.splice(0), [["/a%20b/jobs/j/cancel"]]);
  }
});

for (const variable of ["http_proxy", "HTTPS_PROXY", "all_proxy"]) {
  for (const scheme of ["", "https://"]) {
    test(`the proxy in ${variable}=${scheme}… gets its credentials`, async (context) => {
      const [server, proxy] = [await recorder(context, "own"), await recorder(context, scheme && "other")];
      const [host, isPlain] = [`q.acta.test:${server.port}`, variable === "http_proxy"];
      const variables = { [variable]: `${scheme}${LOGIN}@127.0.0.1:${proxy.port}` };
      const { queue } = connect(`${isPlain ? "http" : "https"}://${host}`, variables, { ca: read("own.pem") });
      for (let round = 0; round < 2; round++) await queue.unschedule("s");
      const [route, forwarded] = [`/queues/${queue.name}/schedules/s`, isPlain ? 2 : 1];
      assert.deepEqual(proxy.seen, Array(forwarded).fill([isPlain ? `http://${host}${route}` : host, DECODED]));
      assert.deepEqual(server.seen, isPlain ? [] : [[route], [route]]);
    });
  }
}

test("a tunnel verifies the server's name", async (context) => {
  const [server, proxy] = [await recorder(context, "other"), await recorder(context)];
  const variables = { https_proxy: `127.0.0.1:${proxy.port}` };
  await assert.rejects(call(`https://q.acta.test:${server.port}`, variables), /ERR_TLS_CERT_ALTNAME_INVALID/);
});

test("no_proxy", () => {
  // An unusable proxy is refused if it applies, so nothing has to be sent.
  const isDirect = (host, NO_PROXY) => {
    try {
      return Boolean(connect(`http://${host}:81`, { HTTP_PROXY: "socks5://127.0.0.1", no_proxy: "", NO_PROXY }));
    } catch (error) {
      assert.match(error.message, /http_proxy must start with/);
      return false;
    }
  };
  for (const [host, direct, proxied] of [
    ["q.acta.test", ["*", ".q.acta.test", "x ACTA.test.", "x, acta.test:81"], ["cta.test", "acta.test:1", "::1", "."]],
    ["192.0.2.7", ["192.0.2.7", "192.0.2.0/24"], ["192.0.3.0/24", "2.7", "192.0.2.0/99"]],
    ["[2001:db8::7]", ["2001:db8::7", "[2001:db8::7]:81", "2001:db8::/32"], ["2001:db9::/32"]],
  ]) {
    assert.deepEqual(
      [...direct, ...proxied].filter((entry) => isDirect(host, entry)),
      direct,
    );
  }
});

test("a proxy's fault is explained without its password", async (context) => {
  const [server, refusing] = [await recorder(context), await recorder(context, undefined, 407)];
  for (const [scheme, login, message] of [
    ["http", "ops:s3cret/x", /all_proxy is not a valid URL/],
    ["http", LOGIN, /407.* the proxy's URL/],
    ["https", LOGIN, /407.* the proxy's URL/],
  ]) {
    const failing = call(`${scheme}://q.acta.test:${server.port}`, {
      all_proxy: `${login}@127.0.0.1:${refusing.port}`,
    });
    await assert.rejects(failing, message);
    assert.doesNotMatch(inspect(await failing.catch((error) => error), { showHidden: true }), /s3cret/);
  }
});
