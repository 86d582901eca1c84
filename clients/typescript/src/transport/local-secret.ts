// Finds the secret of an `orchestrator serve` that this user runs without tokens, and keeps it from any other listener.
//
// A secret belongs to a connection. If a server with that secret lives both before and after the connection is made, it
// has held the port meanwhile. So a request on a kept-alive connection needs no check.

import { existsSync, readFileSync } from "node:fs";
import type http from "node:http";
import { isIPv4 } from "node:net";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { orElse } from "../model/thrown.js";
import { IS_WINDOWS, isPrivate, probeFile, probeSocket, signFolders } from "../runtime/sign-files.js";

interface Found {
  ip: string;
  secret: string;
}

export class LocalSecret {
  /** The one that was found last, for removal from messages. */
  #latest = "";
  readonly #secrets = new WeakMap<Duplex, Promise<string | undefined>>();

  /** Only a server on a loopback address has a secret. */
  static at({ hostname, port, protocol }: URL): LocalSecret | undefined {
    const ips = loopbackIps(hostname);
    return ips && new LocalSecret(ips, port || (protocol === "https:" ? "443" : "80"));
  }

  private constructor(
    private readonly ips: string[],
    private readonly port: string,
  ) {}

  latest(): string {
    return this.#latest;
  }

  /** Makes an agent connect to the address at which a live server has a secret, if there is one. */
  guide(agent: http.Agent): void {
    const connect = agent.createConnection.bind(agent) as (options: http.ClientRequestArgs) => Duplex;
    const open = async (options: http.ClientRequestArgs) => {
      const found = await this.find();
      if (!found) return connect(options);
      const socket = connect({ ...options, host: found.ip });
      this.#secrets.set(socket, this.#confirm(socket, found));
      return socket;
    };
    const createConnection = (options: http.ClientRequestArgs, done: (error: Error | null, socket?: Duplex) => void) =>
      void open(options).then((socket) => done(null, socket), done);
    Object.assign(agent, { createConnection });
  }

  /** Whether the connection goes to an address that it has found, and so needs no lookup of a name. */
  has(socket: Duplex): boolean {
    return this.#secrets.has(socket);
  }

  /** The secret that may be sent on this connection. It does not resolve if the connection fails. */
  async of(socket: Duplex): Promise<string | undefined> {
    return this.#secrets.get(socket);
  }

  /** Looks for a server that is alive now. */
  async find(ips = this.ips): Promise<Found | undefined> {
    for (const ip of ips) {
      for (const folder of signFolders()) {
        const secret = await secretIfAlive(folder, `server-${ip.replace(/[.:]/g, "-")}-${this.port}`);
        if (secret) return { ip, secret: (this.#latest = secret) };
      }
    }
    return undefined;
  }

  async #confirm(socket: Duplex, { ip, secret }: Found): Promise<string | undefined> {
    await new Promise((resolve) => socket.once("connect", resolve));
    return (await this.find([ip]))?.secret === secret ? secret : undefined;
  }
}

function loopbackIps(hostname: string): string[] | undefined {
  if (hostname === "localhost") return ["127.0.0.1", "::1"];
  if (hostname === "[::1]") return ["::1"];
  return isIPv4(hostname) && hostname.startsWith("127.") ? [hostname] : undefined;
}

async function secretIfAlive(folder: string, name: string): Promise<string | undefined> {
  const sign = join(folder, name);
  if (!orElse(() => existsSync(sign), false) || !isPrivate(folder) || !(await isAlive(sign))) return undefined;
  const secret = orElse(() => readFileSync(`${sign}.secret`, "utf8").trim(), "");
  return /^[\x21-\x7e]+$/.test(secret) ? secret : undefined;
}

async function isAlive(sign: string): Promise<boolean> {
  if (IS_WINDOWS) return probeFile(sign) === "EBUSY";
  const answer = await probeSocket(sign);
  // The latter means that its backlog is full.
  return answer === "connected" || answer === "EAGAIN";
}
