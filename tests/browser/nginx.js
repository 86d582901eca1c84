// A real nginx in front of a server.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { reservePort } from "../support/ports.mjs";
import { tool } from "../support/tools.mjs";

const TEMPORARY_FILES = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"];

/** The manual's configuration, for the server at `url`. */
export function manualRecipe(url) {
  const page = readFileSync(new URL("../../docs/operations/server.md", import.meta.url), "utf8");
  return page.match(/```nginx\n(.*?)```/s)[1].replace("http://127.0.0.1:7878", url);
}

export class Nginx {
  url;
  #child;
  #folder = mkdtempSync(join(tmpdir(), "acta-nginx-"));
  #locations;
  #port;

  /** `locations` goes into the block `server`. */
  constructor(locations, port) {
    this.#locations = locations;
    this.#port = port;
  }

  async start() {
    const address = `127.0.0.1:${this.#port ?? (await reservePort())}`;
    const settings = `
      daemon off; pid pid; error_log stderr notice; events {}
      http {
        access_log off;
        ${TEMPORARY_FILES.map((kind) => `${kind}_temp_path ${kind};`).join(" ")}
        server { listen ${address}; ${this.#locations} }
      }`;
    writeFileSync(join(this.#folder, "nginx.conf"), settings);
    // Under root, its worker runs as another user.
    chmodSync(this.#folder, 0o755);
    this.#child = spawn(tool("nginx"), ["-p", this.#folder, "-c", "nginx.conf", "-e", "stderr"]);
    let log = "";
    await new Promise((started, failed) => {
      this.#child.stderr.on("data", (text) => (log += text).includes("start worker process") && started());
      this.#child.on("close", () => failed(new Error(`nginx exited: ${log}`)));
    });
    this.url = `http://${address}`;
    return this;
  }

  async stop() {
    if (this.#child?.kill()) await once(this.#child, "exit");
    rmSync(this.#folder, { recursive: true });
  }
}
