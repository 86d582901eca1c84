// Signing in through an OpenID Connect provider. The tests share the provider and three servers.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";

import { reservePort } from "../support/ports.mjs";
import { button, Queue, signIn } from "./fixtures.js";
import { assertAccessible, assertFitsPhone, Server, useBrowser } from "./harness.js";
import { IdentityProvider, newKey } from "./identity-provider.js";
import { Nginx } from "./nginx.js";

const PREFIX = "/tools/acta";
// These characters must be escaped in Basic authentication.
const CLIENT_SECRET = "only for tests: +/%&=";
const NO_ANSWER = /gave no valid answer/;
const NO_ATTEMPT = /has expired, or began in another browser/;

const open = await useBrowser();
const [port, proxyPort] = [await reservePort(), await reservePort()];
const [url, proxyUrl] = [`http://127.0.0.1:${port}`, `http://127.0.0.1:${proxyPort}${PREFIX}`];
const provider = await new IdentityProvider([
  { client_id: "acta", client_secret: CLIENT_SECRET, redirect_uris: [`${url}/signed-in`] },
  { client_id: "public", token_endpoint_auth_method: "none", redirect_uris: [`${proxyUrl}/signed-in`] },
]).start();

function configured(settings, options) {
  const server = new Server({ env: { CLIENT_SECRET }, isOpen: false, ...options });
  const lines = Object.entries({ issuer: provider.issuer, ...settings }).map(([name, value]) => `${name} = "${value}"`);
  const groups = 'groups = { ops = ["operate"], audit = ["read"], monitoring = ["metrics"], billing = ["operate=plain/invoices"] }';
  const addresses = 'addresses = { "Owner@example.com" = ["operate"] }';
  writeFileSync(join(server.folder, "orchestrator.toml"), ["[sign_in]", ...lines, groups, addresses].join("\n"));
  return server;
}

const settings = { client_id: "acta", client_secret_env: "CLIENT_SECRET", server_url: url };
const server = configured(settings, { port });
const second = configured(settings, { args: ["serve", "--root", join(server.folder, ".orchestrator")] });
const proxied = configured(
  { client_id: "public", server_url: `${proxyUrl}/`, groups_claim: "/realm_access/roles", session_length: "1h" },
  { args: ["serve", "--test-clock"] },
);
// A bare `proxy_pass` replaces Host.
const proxy = new Nginx(`location ${PREFIX}/ { proxy_pass ${(await proxied.start()).url}/; }`, proxyPort);
after(async () => {
  await Promise.all([proxy.stop(), provider.stop(), second.dispose(), proxied.dispose()]);
  await server.dispose();
});
server.token = server.cli("tokens", "create", "setup", "--role", "operator");
await Promise.all([server.start(), second.start(), proxy.start()]);
proxied.token = proxied.cli("tokens", "create", "setup", "--role", "operator");
const [invoices, mail] = [new Queue(server, "plain/invoices"), new Queue(server, "plain/mail")];
await Promise.all([invoices.add({}), mail.add({})]);

const continueLink = (page) => page.getByRole("link", { name: "Continue with your account" });
const sessions = () => server.cli("sessions", "list", "--json");
const cookies = async (page) => (await page.context().cookies()).filter(({ domain }) => domain === "127.0.0.1");
const status = async (page, path) => (await page.request.get(path)).status();

/** Defines the account ROLE@example.com, by default in the group ops, and returns its subject. */
function account(role, claims) {
  provider.accounts[role] = { email: `${role}@example.com`, email_verified: true, groups: ["ops"], ...claims };
  return role;
}

/** Submits the provider's form, and returns the response at which the redirects end. */
async function logIn(page, subject, action = "Log in") {
  await page.getByLabel("Account").fill(subject);
  const [response] = await Promise.all([page.waitForNavigation(), page.getByText(action, { exact: true }).press("Enter")]);
  return response;
}

/** Signs in from a browser that neither the server nor the provider knows. To save time, the form is not shown. */
async function signInAs(page, subject, root = url) {
  await dropSession(page);
  await page.context().clearCookies();
  const form = await page.request.get(`${root}/sign-in`);
  return page.goto(`${form.url()}?account=${subject}`);
}

async function assertSignedIn(page, name) {
  assert.equal(await page.locator("#sign-out, .sign-in").innerText(), `Sign out ${name}`);
}

/** Asserts that `attempt` ends on the sign-in page with this problem, and leaves no session in the browser or the ledger. */
async function assertRefused(page, code, problem, attempt) {
  const before = sessions();
  assert.equal((await attempt()).status(), code);
  assert.match(await page.innerText("#problem"), problem);
  assert.equal(await status(page, "/queues"), 401);
  assert.equal(sessions(), before);
}

/** Leaves the browser known to the provider, which then answers without a form, but not to the server. */
async function dropSession(page) {
  // An open dashboard reloads when its session is gone, which would interrupt the next navigation.
  if (page.url().includes("/ui")) await page.goto("about:blank");
  await page.context().clearCookies({ domain: "127.0.0.1" });
}

/** Begins a sign-in of someone whom the provider knows, and returns the address to which it sends them back. */
async function returnAddress(page, path = "/sign-in") {
  return redirectOf(page, await redirectOf(page, path));
}

async function redirectOf(page, address) {
  return (await page.request.get(address, { maxRedirects: 0 })).headers().location;
}

test("sign-in returns to the requested page, the audit log names the person, and sign-out ends the session", async (t) => {
  const { page } = await open(t, server);
  const wanted = `${url}/ui/jobs?q=a%26b+%C3%A9%3B`;
  await page.goto(wanted);
  await assertAccessible(page);
  await assertFitsPhone(page);
  await continueLink(page).click();
  const response = await logIn(page, account("clerk"));
  assert.deepEqual([response.url(), response.status()], [wanted, 200]);
  const [session, ...others] = await cookies(page);
  assert.deepEqual([session.httpOnly, session.sameSite, others], [true, "Lax", []]);

  await page.goto(mail.page);
  await button(page, "Pause queue").click();
  await page.keyboard.press("Enter");
  assert.match(await page.innerText("#paused"), /by clerk@example\.com/);
  assert.equal((await page.request.post(`${mail.path}/resume`)).status(), 403, "the cookie alone changes nothing");
  await page.goto("/ui/audit");
  assert.match(await page.innerText("tbody"), /clerk@example\.com\s+pause.*clerk@example\.com\s+sign in/s);

  await button(page, "Sign out clerk@example.com").click();
  await continueLink(page).waitFor();
  assert.deepEqual(await cookies(page), []);
  await page.context().addCookies([session]);
  assert.deepEqual([await status(page, "/queues"), await status(page, `${second.url}/queues`)], [401, 401]);
  assert.match(server.cli("audit"), /clerk@example\.com\s+sign out/);
});

test("a person has the grants of all their groups, and no others", async (t) => {
  const { page } = await open(t, server);
  const resume = async (path) => (await import("/ui/assets/api.js")).api("POST", `${path}/resume`, {}).then(() => 200, ({ status }) => status);
  const readAndOperate = async (queue) => [await status(page, queue.page), await page.evaluate(resume, queue.path)];
  for (const [groups, expected] of [
    [["audit", "canteen"], { invoices: [200, 403], mail: [200, 403] }],
    [["billing"], { invoices: [200, 200], mail: [403, 403] }],
    [["audit", "billing"], { invoices: [200, 200], mail: [200, 403] }],
  ]) {
    await signInAs(page, account("bookkeeper", { groups }));
    assert.deepEqual({ groups, invoices: await readAndOperate(invoices), mail: await readAndOperate(mail) }, { groups, ...expected });
  }
});

test("a person who cancels, or has no matching group, gets nothing", async (t) => {
  const { page } = await open(t, server);
  await page.goto("/sign-in");
  await assertRefused(page, 403, /you have cancelled/, () => logIn(page, "", "Cancel"));
  const visitor = "visitor.of.the.accounts.payable.department.in.the.north";
  for (const groups of [undefined, ["canteen", "OPS"]]) {
    await assertRefused(page, 403, /@example\.com is in no group/, () => signInAs(page, account(visitor, { groups })));
    assert.deepEqual(await cookies(page), []);
  }
  await assertAccessible(page);
  await assertFitsPhone(page);
});

test("a person whose groups cannot read is not stuck on an error page", async (t) => {
  const { page } = await open(t, server);
  assert.equal((await signInAs(page, account("monitor", { groups: ["monitoring"] }))).status(), 403);
  assert.ok(await page.locator("#sign-out, #token").count(), "the page offers neither to sign out nor to sign in");
});

test("a session works on a second server, until `sessions end` names its person", async (t) => {
  const { page } = await open(t, server);
  await signInAs(page, account("colleague"));
  const colleague = await cookies(page);
  await signInAs(page, account("leaver"));
  // Cookies ignore the port.
  await page.goto(`${second.url}/ui/queues`);
  await assertSignedIn(page, "leaver@example.com");
  assert.match(server.cli("sessions", "list"), /leaver@example\.com\s+ops/);

  assert.equal(server.cli("sessions", "end", "leaver@example.com"), "ended 1 session");
  assert.deepEqual([await status(page, "/queues"), await status(page, `${second.url}/queues`)], [401, 401]);
  await continueLink(page).waitFor();
  await page.context().addCookies(colleague);
  assert.equal(await status(page, "/queues"), 200);
});

test("sessions and tokens work, and a server starts, while the provider is down", async (t) => {
  const { page } = await open(t, server);
  await signInAs(page, account("clerk"));
  await provider.stop();
  try {
    await second.stop();
    await second.start();
    assert.deepEqual([await status(page, "/ui"), await status(page, `${second.url}/ui`)], [200, 200]);
    await server.api("GET", "/queues");
    await dropSession(page);
    await assertRefused(page, 502, NO_ANSWER, () => page.goto("/sign-in"));
    await signIn(page, server.token);
    await button(page, "Sign out setup").waitFor();
  } finally {
    await provider.start();
  }
  await page.goto("/sign-in");
  await assertSignedIn(page, "clerk@example.com");
});

test("an ID token that is signed anew", async (t) => {
  const { page } = await open(t, server);
  account("clerk");
  const [{ kid, privateKey }, now] = [newKey(), Math.floor(Date.now() / 1000)];
  const signInWith = (changes) => {
    provider.changes = changes;
    return signInAs(page, "clerk").finally(() => (provider.changes = null));
  };
  for (const [fault, changes] of Object.entries({
    "a wrong nonce": { claims: { nonce: "0".repeat(32) } },
    "no nonce": { claims: { nonce: undefined } },
    "a wrong issuer": { claims: { iss: `${provider.issuer}/other` } },
    "a wrong audience": { claims: { aud: "public" } },
    "several audiences and no azp": { claims: { aud: ["acta", "project"] } },
    "several audiences and another azp": { claims: { aud: ["acta", "public"], azp: "public" } },
    "an expiry in the past": { claims: { exp: now - 600 } },
    "an unknown key": { kid, privateKey },
    "an unknown key under a known id": { privateKey },
  })) {
    await t.test(`is refused with ${fault}`, () => assertRefused(page, 502, NO_ANSWER, () => signInWith(changes)));
  }
  await t.test("is accepted with no change", async () => {
    await signInWith({});
    await assertSignedIn(page, "clerk@example.com");
  });
  await t.test("is accepted with several audiences and its own azp", async () => {
    await signInWith({ claims: { aud: ["project", "acta"], azp: "acta" } });
    await assertSignedIn(page, "clerk@example.com");
  });
  await t.test("names group overage as the cause of a refusal", async () => {
    account("clerk", { groups: undefined });
    await assertRefused(page, 403, /group overage/, () => signInWith({ claims: { _claim_names: { groups: "src1" } } }));
    account("clerk");
  });
  await t.test("is refused with the old key after a rotation, while the new key needs no restart", async () => {
    await assertRefused(page, 502, NO_ANSWER, () => signInWith(provider.rotateKey()));
    await signInWith(null);
    await assertSignedIn(page, "clerk@example.com");
  });
});

test("a code works once, on any server, and only with its own state in its own browser", async (t) => {
  const { page } = await open(t, server);
  await signInAs(page, account("clerk"));
  await dropSession(page);
  const [address, otherTab] = [await returnAddress(page), await returnAddress(page)];
  const attempts = await cookies(page);
  const stateOf = (address) => new URL(address).searchParams.get("state");
  const returnWith = (state, root = url) => page.goto(address.replace(stateOf(address), state).replace(url, root));

  await assertRefused(page, 403, NO_ATTEMPT, () => returnWith("0".repeat(32)));
  await assertRefused(page, 502, NO_ANSWER, () => returnWith(stateOf(otherTab)));
  assert.match(provider.refusals.pop(), /code_verifier does not match/);
  await dropSession(page);
  await assertRefused(page, 403, NO_ATTEMPT, () => page.goto(address));

  await page.context().addCookies(attempts);
  await returnWith(stateOf(address), second.url);
  await assertSignedIn(page, "clerk@example.com");

  await dropSession(page);
  await page.context().addCookies(attempts);
  await assertRefused(page, 502, NO_ANSWER, () => page.goto(address));
  assert.match(provider.refusals.pop(), /already consumed/);
});

test("a return address outside the dashboard leads to its first page", async (t) => {
  const { page } = await open(t, server);
  const { host } = new URL(provider.issuer);
  const begin = (wanted) => `/sign-in?${new URLSearchParams({ page: wanted })}`;
  const destination = async (wanted) => redirectOf(page, await returnAddress(page, begin(wanted)));
  await page.goto(begin(`http://${host}/ui/jobs`));
  assert.equal((await logIn(page, account("clerk"))).url(), `${url}/ui`);
  assert.equal(await destination("/ui/jobs"), `${url}/ui/jobs`);
  for (const wanted of [`//${host}/ui/`, `/\\${host}/ui/`, `@${host}/ui/`, "/queues", "/ui/../queues", "/ui/%2E%2e/queues", "/ui/\r\nX: y"]) {
    assert.equal(await destination(wanted), `${url}/ui`, wanted);
  }
});

test("sign-in and sign-out work behind a proxy with a sub-path", async (t) => {
  const { page } = await open(t, proxied);
  const missing = [];
  page.on("response", (response) => response.status() === 404 && missing.push(response.url()));
  const wanted = `${proxyUrl}/ui/jobs?status=failed`;
  await page.goto(`${proxyUrl}/signed-in`);
  assert.match(await page.innerText("#problem"), NO_ATTEMPT);
  await page.goto(wanted);
  await continueLink(page).click();
  const response = await logIn(page, account("clerk", { realm_access: { roles: ["ops"] } }));
  assert.deepEqual([response.url(), response.status()], [wanted, 200]);
  assert.deepEqual((await cookies(page)).map(({ path }) => path), [PREFIX]);
  await button(page, "Sign out clerk@example.com").click();
  await continueLink(page).waitFor();
  assert.deepEqual([await cookies(page), missing], [[], []]);
});

test("a session expires after session_length, even if it is in use", async (t) => {
  const { page } = await open(t, proxied);
  await signInAs(page, account("clerk", { realm_access: { roles: ["ops"] } }), proxyUrl);
  const { now } = await proxied.api("POST", "/test/clock", {});
  for (const [minutes, expected] of [[55, 200], [61, 401]]) {
    await proxied.api("POST", "/test/clock", { to: new Date(Date.parse(now) + minutes * 60_000) });
    assert.equal(await status(page, `${proxyUrl}/ui`), expected, `after ${minutes} minutes`);
  }
  assert.equal((await cookies(page)).length, 1);
});

test("groups come from the ID token, from userinfo, or from where groups_claim points", async (t) => {
  const { page } = await open(t, server);
  for (const source of ["id_token", "userinfo"]) {
    await signInAs(page, account("clerk", { groups: undefined, [source]: { groups: ["ops"] } }));
    await assertSignedIn(page, "clerk@example.com");
  }
  await signInAs(page, account("auditor", { groups: ["ops"], realm_access: { roles: ["audit"] } }), proxyUrl);
  assert.match(proxied.cli("sessions", "list"), /auditor@example\.com\s+audit\s/);
});

test("an e-mail address that is not verified", async (t) => {
  const { page } = await open(t, server);
  const email = "admin@example.com";
  const signInWith = (claims) => signInAs(page, account("subject-17", { email, email_verified: false, ...claims }));
  await t.test("gives way to the user name, or else the subject", async () => {
    await signInWith({ preferred_username: "trainee" });
    await assertSignedIn(page, "trainee@localhost");
    await signInWith({});
    await assertSignedIn(page, "subject-17@localhost");
  });
  await t.test("is not the name even if the provider repeats it as the user name", async () => {
    await signInWith({ preferred_username: email });
    assert.notEqual(await page.innerText("#sign-out"), `Sign out ${email}`);
  });
});

test("the cookie of another application does not hide the session", async (t) => {
  const { page } = await open(t, server);
  await signInAs(page, account("clerk"));
  await page.evaluate(() => (document.cookie = "city=München; path=/"));
  await page.goto("/sign-in");
  await assertSignedIn(page, "clerk@example.com");
});

test("an address has its grants only if it is verified", async (t) => {
  const { page } = await open(t, server);
  for (const claims of [{ email_verified: false }, { email_verified: undefined }]) {
    await assertRefused(page, 403, /is in no group/, () => signInAs(page, account("owner", { groups: undefined, ...claims })));
  }
  await assertRefused(page, 403, /is in no group/, () => signInAs(page, account("other", { groups: ["(acta) owner@example.com"] })));
  await signInAs(page, account("owner", { groups: undefined }));
  await assertSignedIn(page, "owner@example.com");
});

test("userinfo may fail if the ID token gives access, and an empty address is no name", async (t) => {
  const { page } = await open(t, server);
  provider.isUserinfoDown = true;
  t.after(() => (provider.isUserinfoDown = false));
  await signInAs(page, account("owner", { groups: undefined }));
  await assertSignedIn(page, "owner@example.com");
  await signInAs(page, account("subject-18", { email: "" }));
  await assertSignedIn(page, "subject-18@localhost");
  await assertRefused(page, 502, NO_ANSWER, () => signInAs(page, account("clerk", { groups: undefined })));
});
