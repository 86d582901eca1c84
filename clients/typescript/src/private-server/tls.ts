// Translates TLS settings from the meaning that they have for the package pg into that of libpq, which the binary follows.
// An application shares its URL with pg 8, which verifies the certificate in modes in which libpq does not.

import { getCACertificates } from "node:tls";

/** What a private server needs to connect as pg would. */
export interface Connecting {
  url: string;
  /** Changes to this process's variables. */
  env?: NodeJS.ProcessEnv;
  /** The PEM certificates that Node.js trusts, which the system may lack. */
  authorities?: string;
}

// The URL is edited as text, because `URL` refuses several hosts and would escape a password differently.
const OPTIONS = /(?<=[?&])(?:ssl|sslmode|sslrootcert|sslcert|sslkey|sslnegotiation|uselibpqcompat)=[^&]*/g;
const TRANSLATED = /(?<=[?&])(?:ssl|sslmode|uselibpqcompat)=[^&]*/g;
const ROOT = /(?<=[?&])sslrootcert=[^&]*/g;

const VERIFIED = "verify-full";
const UNVERIFIED = "require";
// A mode that is not listed means the same to both, or the binary refuses it.
const MODES = new Map([
  ...["true", "1", "allow", "prefer", "require", "verify-ca"].map((mode) => [mode, VERIFIED] as const),
  ["no-verify", UNVERIFIED],
  ["0", "disable"],
]);

export function connectAsPg(url: string): Connecting {
  const { PGSSLMODE } = process.env;
  // In the variable, pg takes `allow` for no TLS at all.
  const env = PGSSLMODE && PGSSLMODE !== "allow" ? { PGSSLMODE: translate(PGSSLMODE) } : {};
  return { url: translateUrl(url), env, authorities: getCACertificates().join("\n") };
}

function translate(mode: string): string {
  return MODES.get(mode) ?? mode;
}

function translateUrl(url: string): string {
  const mode = modeOf(Object.fromEntries(new URLSearchParams(url.match(OPTIONS)?.join("&"))));
  const rest = url.replace(TRANSLATED, "");
  if (!mode) return rest;
  // With a root certificate, the binary would verify after all.
  return `${mode === UNVERIFIED ? rest.replace(ROOT, "") : rest}&sslmode=${encodeURIComponent(mode)}`;
}

/** The libpq mode for a URL's options, unless they leave it to the environment. */
function modeOf(options: Partial<Record<string, string>>): string | undefined {
  const { ssl, sslmode, sslrootcert, sslcert, sslkey, sslnegotiation, uselibpqcompat } = options;
  if (sslmode) return uselibpqcompat === "true" ? compatibleMode(sslmode, Boolean(sslrootcert)) : translate(sslmode);
  if (sslrootcert || sslcert || sslkey) return VERIFIED;
  if (ssl) return translate(ssl);
  return sslnegotiation === "direct" ? VERIFIED : undefined;
}

/** Even with `uselibpqcompat`, pg never falls back to plain text, and verifies in the modes that it does not know. */
function compatibleMode(mode: string, hasRoot: boolean): string {
  if (mode === "prefer") return UNVERIFIED;
  if (mode === "require") return hasRoot ? "verify-ca" : UNVERIFIED;
  return mode === "allow" || mode === "no-verify" ? VERIFIED : mode;
}
