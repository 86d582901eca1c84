// Buttons that call the API.
//
//   data-post, data-delete   the route
//   data-body                the request, as JSON
//   data-confirm             the consequence to confirm first
//   data-bulk                the verb of a bulk action, whose matches are counted first
//   data-done, data-then     the message to show or the page to open afterwards

import { api, parseExactly, root } from "./api.js";
import { count, find, onClick, toast, whileBusy } from "./dom.js";
import { refresh } from "./live.js";

/**
 * Resolves to the fields to add to the request, or to null if the user declines.
 * @param {HTMLElement} button
 * @param {string} action
 * @returns {Promise<Record<string, string> | null>}
 */
async function confirm(button, action = button.innerText) {
  if (!button.dataset.confirm) return {};
  const dialog = find("#confirm", HTMLDialogElement);
  const accept = find(".primary", HTMLElement, dialog);
  const reason = find("input", HTMLInputElement, dialog);
  find("h2", HTMLElement, dialog).textContent = `${action}?`;
  find("p", HTMLElement, dialog).textContent = button.dataset.confirm;
  accept.textContent = action;
  accept.classList.toggle("danger", button.matches(".danger"));
  reason.value = dialog.returnValue = "";
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve, { once: true }));
  if (!dialog.returnValue) return null;
  return reason.value ? { reason: reason.value } : {};
}

/** @param {HTMLElement} button */
async function post(button) {
  const { post: path = "", body = "{}", done = "Done" } = button.dataset;
  const confirmed = await confirm(button);
  if (!confirmed) return;
  const result = await api("POST", path, { ...parseExactly(body), ...confirmed });
  toast(result?.cancelRequested ? "The robot was asked to stop" : done);
  await refresh();
}

/** @param {HTMLElement} button */
async function postInBulk(button) {
  const { post: path = "", body = "{}", bulk: verb = "" } = button.dataset;
  const request = JSON.parse(body);
  const { matched, at } = await api("POST", path, { ...request, dryRun: true });
  if (matched === 0) return toast(`There is no matching job to ${verb.toLowerCase()}`, "warn");
  const confirmed = await confirm(button, `${verb} ${count(matched, "job")}`);
  if (!confirmed) return;

  // Jobs that were added after the count are left alone.
  if (!request.filter.until || Date.parse(request.filter.until) > Date.parse(at)) request.filter.until = at;
  const { changed, refused, refusals } = await api("POST", path, { ...request, ...confirmed });
  const summary = `${count(changed, "job")} changed`;
  if (refused) toast(`${summary}, ${refused} refused. The first: ${refusals[0].detail}`, "warn");
  else toast(summary);
  await refresh();
}

/** @param {HTMLElement} button */
async function remove(button) {
  const { delete: path = "", then, done = "Done" } = button.dataset;
  const confirmed = await confirm(button);
  if (!confirmed) return;
  await api("DELETE", `${path}${path.includes("?") ? "&" : "?"}${new URLSearchParams(confirmed)}`);
  if (then) return location.assign(root + then);
  toast(done);
  await refresh();
}

onClick("[data-post]", (button) => whileBusy(button, button.dataset.bulk ? postInBulk : post));
onClick("[data-delete]", (button) => whileBusy(button, remove));
