// A real OpenID Connect provider. It is at localhost, which to a browser is another site than the servers' 127.0.0.1.

import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";

import Provider from "oidc-provider";

import { reservePort } from "../support/ports.mjs";

const LOGIN_PAGE = `<!doctype html><title>Log in</title><link rel="icon" href="data:,">
  <form><label>Account <input name="account"></label> <button>Log in</button> <button name="cancel" value="yes">Cancel</button></form>`;

export const newKey = () => ({ kid: randomUUID(), ...generateKeyPairSync("rsa", { modulusLength: 2048 }) });

export class IdentityProvider {
  issuer;
  /** The claims of each subject. Those in `id_token` or `userinfo` appear only there. */
  accounts = {};
  /** If set, each ID token is signed anew, with any of `{ claims, kid, privateKey }` replaced. */
  changes = null;
  isUserinfoDown = false;
  /** Why the token endpoint has refused requests. */
  refusals = [];
  #clients;
  #key;
  #port;
  #handle;
  // Idle connections stay open, so that a stalled client cannot reuse one as it closes.
  #listener = createServer({ keepAliveTimeout: 0 }, (request, response) => this.#handle(request, response));

  constructor(clients) {
    this.#clients = clients;
  }

  /** Starts on the same port every time. */
  async start() {
    this.#port ??= await reservePort();
    this.issuer = `http://localhost:${this.#port}`;
    if (!this.#key) this.rotateKey();
    await once(this.#listener.listen(this.#port, "127.0.0.1"), "listening");
    return this;
  }

  async stop() {
    this.#listener.close().closeAllConnections();
    await once(this.#listener, "close");
  }

  /** Replaces the only signing key, and returns the previous one. It also ends the provider's sessions. */
  rotateKey() {
    const previous = this.#key;
    this.#key = newKey();
    const provider = new Provider(this.issuer, {
      clients: this.#clients,
      jwks: { keys: [{ kid: this.#key.kid, ...this.#key.privateKey.export({ format: "jwk" }) }] },
      pkce: { required: () => true },
      claims: { email: ["email", "email_verified"], profile: ["preferred_username"], groups: ["groups", "realm_access"] },
      conformIdTokenClaims: false,
      findAccount: (_, sub) => ({ accountId: sub, claims: (use) => ({ sub, ...this.accounts[sub], ...this.accounts[sub][use] }) }),
      cookies: { keys: ["only for tests"], long: { sameSite: "lax" } },
      ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
      // The built-in pages load a font from the internet.
      features: { devInteractions: { enabled: false }, rpInitiatedLogout: { enabled: false } },
      renderError: (context, error) => (context.body = error),
    });
    provider.on("grant.error", (_, error) => this.refusals.push(error.error_detail));
    provider.use(async (context, next) => {
      if (context.path.startsWith("/interaction/")) return interact(provider, context);
      if (this.isUserinfoDown && context.path === "/me") return (context.status = 503);
      await next();
      if (this.changes && context.body?.id_token) context.body.id_token = signAnew(context.body.id_token, { ...this.#key, ...this.changes });
    });
    this.#handle = provider.callback();
    return previous;
  }
}

async function interact(provider, context) {
  const { account: accountId, cancel } = context.query;
  const finish = async (result) => context.redirect(await provider.interactionResult(context.req, context.res, result));
  if (cancel) return finish({ error: "access_denied" });
  if (!accountId) return (context.body = LOGIN_PAGE);
  const { params } = await provider.interactionDetails(context.req, context.res);
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  return finish({ login: { accountId }, consent: { grantId: await grant.save() } });
}

function signAnew(token, { claims, kid, privateKey }) {
  const change = (part, values) => Buffer.from(JSON.stringify({ ...JSON.parse(Buffer.from(part, "base64url")), ...values })).toString("base64url");
  const [header, payload] = token.split(".");
  const text = `${change(header, { kid })}.${change(payload, claims)}`;
  return `${text}.${sign("sha256", Buffer.from(text), privateKey).toString("base64url")}`;
}
