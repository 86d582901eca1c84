// The sign-in form, which is shown at the URL of the requested page, or after a failed sign-in.

import { api, Problem, root } from "./api.js";
import { find, messageOf } from "./dom.js";

const hasFailed = document.getElementById("problem") !== null;
const openPage = () => location.replace(hasFailed ? `${root}/ui` : location.href.split("#")[0]);

document.addEventListener("submit", async (event) => {
  event.preventDefault();
  const token = encodeURIComponent(find("#token", HTMLInputElement).value.trim());
  try {
    await api("POST", "/session", undefined, { Authorization: `Bearer ${token}` });
    openPage();
  } catch (error) {
    const isRefused = error instanceof Problem && error.status === 401;
    find("[role=alert]", HTMLElement).textContent = isRefused ? "This token is unknown or revoked, or has expired." : messageOf(error);
  }
});

// A link from another site arrives without the SameSite cookie, even if the user is signed in.
if (!hasFailed && !document.referrer.startsWith(root) && (await fetch(location.href, { method: "HEAD" })).ok) openPage();
