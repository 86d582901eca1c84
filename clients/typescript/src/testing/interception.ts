// Puts the kit between all clients of this process and their ledgers.
// Only a test installs it, so that clients pay nothing for it in production.

import { ActaError } from "../errors.js";
import { writers } from "../transaction/writer.js";
import { Transport } from "../transport.js";
import { isSameServer, ledgerAt, running, type TestLedger } from "./ledger.js";
import { writerFor } from "./staging.js";

type Arguments = Parameters<Transport["exchange"]>;
type Send = (...all: Arguments) => ReturnType<Transport["exchange"]>;

let isInstalled = false;

export function install(): void {
  if (isInstalled) return;
  isInstalled = true;

  writers.ofTest = (url) => {
    const ledger = ledgerAt(url) ?? running.filter(({ listed }) => listed.isExclusive).at(-1);
    return ledger && writerFor(ledger);
  };

  // eslint-disable-next-line @typescript-eslint/unbound-method -- it is bound below
  const { exchange } = Transport.prototype;
  Transport.prototype.exchange = function (...all) {
    const { url } = this.address();
    const [send, ledger] = [exchange.bind(this), ledgerAt(url)];
    if (running.some(({ transport }) => transport === this)) return send(...all);
    if (ledger) return withTestLedger(ledger, send, ...all);
    const isReal = running.some(({ listed }) => listed.realUrl && isSameServer(listed.realUrl, url));
    if (!isReal || all[0].method === "GET") return send(...all);
    const fix = "use the test server's client, or set ACTA_URL to its url before your application makes its own";
    return Promise.reject(new ActaError(`this client would write to the real ledger at ${url} during a test; ${fix}`));
  };
}

/** The request finds every job that has committed before it. */
async function withTestLedger(ledger: TestLedger, send: Send, ...[request, ...rest]: Arguments): ReturnType<Send> {
  const { journal } = ledger;
  if (ledger.hasPending) await ledger.deliver();
  const { path, body } = request;
  const translated = { ...request, path: journal.withLedgerIds(path), body: body && journal.withLedgerIds(body) };
  const response = await send(translated, ...rest);
  if (!("text" in response) || response.text === undefined) return response;
  await ledger.settled();
  return { ...response, text: journal.withStandIns(response.text) };
}
