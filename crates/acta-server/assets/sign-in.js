// The sign-in form, which is shown at the URL of the requested page, or after a failed sign-in.

import { api, Problem, root } from "./api.js";
import { find, messageOf } from "./dom.js";

const hasFailed = document.getElementById("problem") !== null;
const openPage = () => location.replace(hasFailed ? `${root}/ui` : location.href.split("#")[0]);

/** @param {string} token */
async function signIn(token) {
  try {
    await api("POST", "/session", undefined, { Authorization: `Bearer ${encodeURIComponent(token)}` });
    openPage();
  } catch (error) {
    const isRefused = error instanceof Problem && error.status === 401;
    find("[role=alert]", HTMLElement).textContent = isRefused ? "This token is unknown or revoked, or has expired." : messageOf(error);
  }
}

document.addEventListener("submit", (event) => {
  event.preventDefault();
  void signIn(find("#token", HTMLInputElement).value.trim());
});

/** The server's link has its secret in the fragment, which no log or proxy sees. Returns whether there was one. */
async function followLink() {
  const secret = new URLSearchParams(location.hash.slice(1)).get("token");
  if (secret === null) return false;
  history.replaceState(null, "", location.href.split("#")[0]);
  await signIn(secret);
  return true;
}

addEventListener("hashchange", followLink);

// A link from another site arrives without the SameSite cookie, even if the user is signed in.
const isFromOutside = !(await followLink()) && !hasFailed && !document.referrer.startsWith(root);
if (isFromOutside && (await fetch(location.href, { method: "HEAD" })).ok) openPage();
