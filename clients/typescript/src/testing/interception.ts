// Puts the kit between all clients of this process and their ledgers.
// Only a test installs it, so that clients pay nothing for it in production.

import { ActaError } from "../model/errors.js";
import { PrivateTransport } from "../private-server/transport.js";
import { describeUrl } from "../private-server/url.js";
import { writers } from "../transaction/writer.js";
import { HttpTransport } from "../transport/http-transport.js";
import type { Result, Transport, Try } from "../transport/transport.js";
import { isSameServer, ledgerAt, running, type TestLedger } from "./ledger.js";
import { writerFor } from "./staging.js";
import { recordInTest } from "./steps.js";

type Send = Transport["exchange"];

const FIX =
  "use the test server's client, or give your application its url before that makes its own, as in ACTA_URL. " +
  'For a ledger that the test has set up itself, pass otherServers: "allow" to startServer';

let isInstalled = false;

export function install(): void {
  if (isInstalled) return;
  isInstalled = true;

  writers.ofTest = (url) => {
    const ledger = ledgerAt(url) ?? running.filter(({ listed }) => listed.isExclusive).at(-1);
    return ledger && writerFor(ledger);
  };
  // A step belongs in the ledger from which its job was claimed, so no other test server takes it.
  writers.stepOfTest = (http, database, step) => {
    const ledger = ledgerAt(http.transport.url());
    return ledger && recordInTest(ledger, http, database, step);
  };

  for (const prototype of [HttpTransport.prototype, PrivateTransport.prototype] as Transport[]) {
    // eslint-disable-next-line @typescript-eslint/unbound-method -- it is bound below
    const { exchange } = prototype;
    prototype.exchange = function (...all) {
      return intercept(this, exchange.bind(this), ...all);
    };
  }
}

function intercept(transport: Transport, send: Send, ...all: Try): Result {
  // A request to a private server was checked before that could start.
  if (transport instanceof HttpTransport && transport.isPrivate) return send(...all);
  if (running.some(({ http }) => http.transport === transport)) return send(...all);
  const url = transport.url();
  const ledger = ledgerAt(url);
  if (ledger) return withTestLedger(ledger, send, ...all);
  if (all[0].method === "GET" || !running.some((each) => forbids(each, url))) return send(...all);
  return Promise.reject(
    new ActaError(`this client would write to the real ledger at ${describeUrl(url)} during a test; ${FIX}`),
  );
}

/** Whether a test forbids writes to this URL, which is not that of a test server. */
function forbids(ledger: TestLedger, url: string): boolean {
  const { realUrl, isExclusive, otherServers } = ledger.listed;
  if (realUrl && isSameServer(realUrl, url)) return true;
  return isExclusive && otherServers !== "allow" && url !== ledger.settings.ledgerDatabase;
}

/** The request finds every job that has committed before it. */
async function withTestLedger(ledger: TestLedger, send: Send, ...[request, ...rest]: Try): Result {
  const { journal } = ledger;
  if (ledger.hasPending) await ledger.deliver();
  const { path, body } = request;
  const translated = { ...request, path: journal.withLedgerIds(path), body: body && journal.withLedgerIds(body) };
  // An application's client may outlive the test, and find the next test's ledger at the same address.
  const response = await send({ ...translated, ledger: "unknown" }, ...rest);
  if (!("text" in response)) return response;
  response.isOfTest = true;
  if (response.text === undefined) return response;
  await ledger.settled();
  return { ...response, text: journal.withStandIns(response.text) };
}
