// The process's private server for one ledger. All clients with that ledger and the same `relay` share it, and it
// replaces a child that dies or hangs.

import { shared } from "../runtime/copies.js";
import type { Logger } from "../runtime/logger.js";
import { clearInterval, setInterval } from "../runtime/timers.js";
import type { Address } from "../transport/transport.js";
import { VERSION } from "../version.js";
import { type Binary, findBinary } from "./binary.js";
import type { Owner } from "./channel.js";
import { ChildTransport } from "./child-transport.js";
import { outsideCalls } from "./context.js";
import { Launched, type LaunchOptions, type StartFailure } from "./launcher.js";
import { type Lender, lenders } from "./loan.js";
import { MARK, MARK_VARIABLE } from "./mark.js";
import { connectAsPg, type Connecting } from "./tls.js";
import { isPostgresUrl, keyOf } from "./url.js";

/** An outbox that the server relays while it has a worker. */
export interface Outbox {
  source: string;
  table: string;
}

interface Registry {
  /** Only clients keep a server in memory. */
  servers: Map<string, WeakRef<PrivateServer>>;
  /** Lets go of the child of a server that no client uses any more. */
  unused: FinalizationRegistry<Launched>;
  /** It is kept, so that a client for each web request does not start a child each time. */
  lastUsed?: PrivateServer;
}

const MAX_START_SECONDS = 60;
const HUNG = "killed, because it had hung";

const registry = shared<Registry>("privateServersWithChannels", () => ({
  servers: new Map(),
  unused: new FinalizationRegistry((child) => child.release()),
}));

export class PrivateServer {
  /** Each hears of every change of the address. */
  readonly listeners = new Set<(address: Address | undefined) => void>();
  /** The clients that have made a request since they were last closed. */
  openClients = 0;
  readonly #url: string;
  readonly #folder: string;
  readonly #outboxes: Outbox[];
  /** That of the client which has used it last. */
  #logger: Logger | undefined;
  readonly #lender: Lender | undefined;
  #child: Launched | undefined;
  #address: Address | undefined;
  #transport: ChildTransport | undefined;
  #starting: Promise<StartFailure | undefined> | undefined;

  static of(url: string, outboxes: Outbox[]): PrivateServer {
    const folder = process.cwd();
    const relayed = outboxes.map(({ source, table }) => `${keyOf(source, folder)} ${table}`);
    const key = [keyOf(url, folder), ...relayed].join("\n");
    const known = registry.servers.get(key)?.deref();
    if (known) return known;
    for (const [each, server] of registry.servers) if (!server.deref()) registry.servers.delete(each);
    const server = new PrivateServer(url, folder, outboxes);
    registry.servers.set(key, new WeakRef(server));
    return server;
  }

  private constructor(url: string, folder: string, outboxes: Outbox[]) {
    this.#url = url;
    this.#outboxes = outboxes;
    this.#folder = folder;
    this.#lender = lenders.get(this.key());
    this.#lender?.follow((address) => this.#moveTo(address));
  }

  /** Names its ledger in every process. It may hold a password. */
  key(): string {
    return keyOf(this.#url, this.#folder);
  }

  /** That of the child, unless none is running. Each replacement has a new object. */
  address(): Address | undefined {
    return this.#address;
  }

  /** The way to the child, unless none is running. */
  transport(): ChildTransport | undefined {
    return this.#transport;
  }

  noteUse(logger: Logger): void {
    registry.lastUsed = this;
    this.#logger = logger;
  }

  /** Starts a child, unless one is running or starting. */
  start(): Promise<StartFailure | undefined> {
    return (this.#starting ??= this.#start().finally(() => (this.#starting = undefined)));
  }

  /** The line reaches the child even if this process exits now. The next request reports a failure to start. */
  tell(line: string): void {
    this.start().catch(() => undefined);
    this.#child?.tell(line);
  }

  async #start(): Promise<StartFailure | undefined> {
    if (this.#address) return undefined;
    if (this.#lender) return this.#lender.start();
    const binary = findBinary();
    const { env, ...ledger }: Connecting = isPostgresUrl(this.#url) ? connectAsPg(this.#url) : { url: this.#url };
    const input = JSON.stringify({
      ...ledger,
      folder: this.#folder,
      release: VERSION,
      mark: MARK,
      outboxes: this.#outboxes,
    });
    const options = { env: { ...env, [MARK_VARIABLE]: undefined }, input, ...PrivateServer.#listen(new WeakRef(this)) };
    const child = outsideCalls(() => new Launched(binary, ["private-server"], options));
    this.#child = child;
    registry.unused.unregister(this);
    registry.unused.register(this, child, this);
    const started = await awaitStart(child);
    if ("why" in started) {
      const reason = started.kind === "usage" ? tooOld(binary) : started.why;
      return { message: `the private server did not start: ${reason}`, isLasting: started.kind !== "other" };
    }
    this.#moveTo({ url: started.url, token: started.token ?? "", isPrivate: true }, ownerOf(child, binary));
    return undefined;
  }

  /** It is static, so that the child's callbacks do not keep the server in memory. */
  static #listen(weak: WeakRef<PrivateServer>): LaunchOptions {
    const warn = (message: string) => {
      const server = weak.deref();
      if (server) server.#logger?.warn(message);
    };
    return {
      onWarning: warn,
      onDeath(cause) {
        const server = weak.deref();
        if (server) server.#moveTo(undefined);
        warn(`the private server has died (${cause}); the next request starts another`);
      },
    };
  }

  #moveTo(address: Address | undefined, owner?: Owner): void {
    this.#address = address;
    this.#transport = address && new ChildTransport(address, owner);
    for (const listener of this.listeners) listener(address);
  }
}

/** It counts the ticks of a timer, so that a frozen process does not blame its child. */
function awaitStart(child: Launched): Launched["started"] {
  let seconds = 0;
  const timer = setInterval(() => ++seconds === MAX_START_SECONDS && child.kill(HUNG), 1000).unref();
  return child.started.finally(() => clearInterval(timer));
}

/** The channel's socket keeps this in memory, so it must not refer to the server. */
function ownerOf(child: Launched, binary: Binary): Owner {
  return { tooOld: tooOld(binary), onHang: () => child.kill(HUNG) };
}

function tooOld({ path, advice }: Binary): string {
  return `${path} is of an earlier release than this client; ${advice}`;
}
