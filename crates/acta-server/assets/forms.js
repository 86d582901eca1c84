// Dialogs, and the forms in them.

import { api, Problem, request, root } from "./api.js";
import { download, find, messageOf, onClick, toast, toastDone, whileBusy } from "./dom.js";
import { refresh } from "./live.js";
import { upload } from "./upload.js";

/** @param {HTMLTextAreaElement} area */
function payloadText({ name, value, defaultValue }) {
  try {
    JSON.parse(value);
  } catch (error) {
    throw new Problem({ field: name, detail: `The ${name} is not valid JSON: ${messageOf(error)}` });
  }
  // A text area turns every line ending into LF.
  if (value === defaultValue.replace(/\r\n?/g, "\n")) return defaultValue;
  return defaultValue.includes("\r\n") ? value.replaceAll("\n", "\r\n") : value;
}

/** @param {string} text */
function backoff(text) {
  if (text === "none") return text;
  const [, initial, max] = text.match(/^(\d\w+) +to +(\d\w+)$/) ?? [];
  if (!max) throw new Problem({ field: "backoff", detail: "Write the back-off as “1s to 5m”, or “none”." });
  return { initial, max };
}

/** @param {string} text */
function weights(text) {
  try {
    return JSON.parse(text);
  } catch {
    throw new Problem({ field: "fairWeights", detail: 'Write the weights as {"acme": 3, "globex": 2}.' });
  }
}

/**
 * The fields of a restart for what the user has chosen to do with the saved steps.
 * @param {string} choice
 */
function stepChoice(choice) {
  return choice.startsWith("from:") ? { fromStep: choice.slice("from:".length) } : { keepSteps: choice === "keep" };
}

/**
 * The edited cells of an imported row, which the server reads in the notation of its file.
 * @param {HTMLFormElement} form
 */
function changedCells(form) {
  const fields = /** @type {NodeListOf<HTMLInputElement | HTMLTextAreaElement>} */ (form.querySelectorAll("[data-cell]"));
  return [...fields]
    .filter(({ value, defaultValue }) => value !== defaultValue.replace(/\r\n?/g, "\n"))
    .map(({ dataset, value }) => [dataset.cell, value]);
}

/**
 * The filled fields as a JSON object. A payload is spliced in as text, so its numbers and spacing stay as typed.
 * @param {HTMLFormElement} form
 */
function toJson(form) {
  const values = JSON.parse(form.querySelector("[data-inherited]")?.getAttribute("data-inherited") ?? "{}");
  const payloads = [];
  for (const [name, value] of new FormData(form)) {
    if (value === "") continue;
    const field = find(`[name="${name}"]`, HTMLElement, form);
    if (field instanceof HTMLTextAreaElement) payloads.push(`"${name}":${payloadText(field)}`);
    else if (field.matches("[type=checkbox]")) values[name] = true;
    else if (field.matches("[type=number]")) values[name] = Number(value);
    else if (name === "steps") Object.assign(values, stepChoice(String(value)));
    else values[name] = name === "backoff" ? backoff(String(value).trim()) : value;
  }
  const cells = changedCells(form);
  if (cells.length > 0) values.cells = Object.fromEntries(cells);
  const members = Object.entries(values).map(([name, value]) => `"${name}":${JSON.stringify(value)}`);
  return `{${[...members, ...payloads].join(",")}}`;
}

/**
 * How each `data-kind` of form is sent.
 * @type {Record<string, (form: HTMLFormElement, path: string) => Promise<unknown>>}
 */
const senders = {
  post: (form, path) => api("POST", path, toJson(form)),
  upload,

  schema(form, path) {
    const isBlank = find("textarea", HTMLTextAreaElement, form).value.trim() === "";
    return api("PATCH", path, isBlank ? { schema: null } : toJson(form));
  },

  settings(form, path) {
    const { applyRetention = false, holdLanes, ...settings } = JSON.parse(toJson(form));
    if (holdLanes) settings.onLaneFailure = "hold";
    settings.fairWeights &&= weights(settings.fairWeights);
    return api("PUT", `${path}?applyRetention=${applyRetention}`, settings);
  },

  async item(form, path) {
    const [{ id, created }] = (await api("POST", `${path}/items`, `{"items":[${toJson(form)}]}`)).items;
    if (!created) throw new Problem({ field: "key", detail: `Nothing was added: ${id} has this key. Use another.` });
    location.assign(`${root}/ui/jobs/${encodeURIComponent(id)}`);
  },

  limit(form, path) {
    const { limit, ...fields } = JSON.parse(toJson(form));
    form.dataset.done = `${form.dataset.done?.split(":")[0]}: ${limit}`;
    for (const list of ["windows", "sharedWith"]) fields[list] &&= fields[list].trim().split(/\s*,\s*/);
    // An empty partition is sent too: it names the jobs without a value.
    return api("PUT", `${path}/limits/${limit}`, { ...fields, partition: new FormData(form).get("partition") });
  },

  async queue(form, path) {
    const fields = new FormData(form);
    const queue = `${path}/${fields.get("family")}/${fields.get("queue")}`;
    // A PUT would reset the settings of a queue that exists.
    await api("GET", queue).catch((error) => (error.status === 404 ? api("PUT", queue, {}) : Promise.reject(error)));
    location.assign(`${root}/ui${queue}`);
  },

  async download(form, path) {
    const fields = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
    const response = await request("GET", `${path}&${fields}`);
    download(await response.blob(), response.headers.get("Content-Disposition")?.split('"')[1] ?? "jobs");
  },
};

/** @param {HTMLFormElement} form */
function clearError(form) {
  find("[role=alert]", HTMLElement, form).textContent = "";
  form.querySelector("[aria-invalid]")?.removeAttribute("aria-invalid");
}

/** @param {HTMLFormElement} form */
async function submit(form) {
  const { kind = "", path = "" } = form.dataset;
  clearError(form);
  let result;
  try {
    result = await senders[kind](form, path);
  } catch (error) {
    const name = error instanceof Problem && error.field?.split(".").at(-1);
    const field = name && form.elements.namedItem(name);
    // The server's position refers to the request, which the user never saw.
    const message = messageOf(error).replace(/ at line 1 column \d+$/, "");
    find("[role=alert]", HTMLElement, form).textContent = message;
    if (!form.closest("[open]")) toast(message, "bad");
    if (field instanceof HTMLElement) {
      field.ariaInvalid = "true";
      field.closest("details")?.setAttribute("open", "");
      field.focus();
    }
    return;
  }
  form.closest("dialog")?.close();
  if (form.dataset.done) {
    toastDone(form.dataset.done, result);
    await refresh();
  }
}

document.addEventListener("submit", (event) => {
  if (!(event.target instanceof HTMLFormElement && event.target.dataset.kind)) return;
  event.preventDefault();
  whileBusy(event.target, submit);
});

onClick("[data-open]", (button) => {
  const dialog = find(`#${button.dataset.open}`, HTMLDialogElement);
  const form = find("form", HTMLFormElement, dialog);
  form.reset();
  const values = JSON.parse(button.dataset.values ?? "{}");
  for (const input of form.querySelectorAll("input")) {
    if (values[input.name]) input.value = values[input.name];
  }
  clearError(form);
  form.dispatchEvent(new Event("opening", { bubbles: true }));
  dialog.showModal();
});

onClick("[data-close]", (button) => button.closest("dialog")?.close());
