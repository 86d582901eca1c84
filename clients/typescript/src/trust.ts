// The CA certificates that connections trust.

import { readdirSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createSecureContext, type SecureContext } from "node:tls";
import type { Logger } from "./logger.js";
import { messageOf } from "./thrown.js";

const FILE_VARIABLES = ["CURL_CA_BUNDLE", "SSL_CERT_FILE"];
// OpenSSL reads only the entries of a folder that `openssl rehash` has named.
const HASHED = /^[\da-f]{8}\.\d+$/;

/** Trusts `ca` alone, or else Node's authorities and those that the environment names. */
export function createTrust(ca: string[] | undefined, logger: Logger): SecureContext {
  // As in curl, any trusted certificate may end a chain.
  const trust = createSecureContext({ ca, allowPartialTrustChain: true });
  if (ca) return trust;
  const add = (file: string) => {
    const pem = readFileSync(file);
    if (!pem.includes("-----BEGIN")) throw new Error(`${file} must hold PEM certificates`);
    // The `ca` option would replace Node's authorities, which cannot be listed under --use-openssl-ca.
    (trust.context as { addCACert(pem: Buffer): void }).addCACert(pem);
  };
  const use = (name: string, path: string | undefined, load: (path: string) => void) => {
    try {
      if (path) load(path);
    } catch (error) {
      logger.warn(`cannot use ${name}: ${messageOf(error)}`);
    }
  };
  const addFolder = (folder: string) => {
    for (const entry of readdirSync(folder)) if (HASHED.test(entry)) use("SSL_CERT_DIR", join(folder, entry), add);
  };
  for (const name of FILE_VARIABLES) use(name, process.env[name], add);
  for (const folder of process.env.SSL_CERT_DIR?.split(delimiter) ?? []) use("SSL_CERT_DIR", folder, addFolder);
  return trust;
}
