// The upload dialog. A file can be added only after its preview with the current options has succeeded.

import { api, parseExactly, request } from "./api.js";
import { count, element, find, messageOf, toast } from "./dom.js";
import { refresh } from "./live.js";

/**
 * @typedef {object} Preview
 * @property {number} count
 * @property {number} new
 * @property {number} replaced
 * @property {number} skipped
 * @property {{reason: string, count: number, index: number, key?: string}[]} skipReasons
 * @property {Record<string, any>[]} items
 * @property {string[]} columns
 * @property {string[]} notes
 * @property {string[]} warnings
 */

const TYPING_PAUSE_MS = 300;
const MAX_COLUMNS = 50;

/** Identifies the current file and options. As the idempotency key, it makes a retry after a lost response safe. */
let version = "";
let timer = 0;

/** @param {HTMLFormElement} form */
const chosenFile = (form) => find("[type=file]", HTMLInputElement, form).files?.[0];

/** @param {HTMLFormElement} form */
function options(form) {
  const query = new URLSearchParams();
  const isJson = /\.(jsonl?|ndjson)$/i.test(chosenFile(form)?.name ?? "");
  for (const { name, value, defaultValue, type, checked, dataset } of form.querySelectorAll("input")) {
    if (!name || !value || (type === "checkbox" && !checked)) continue;
    // The remembered columns belong to tables.
    if (isJson && ["map", "keep"].includes(name) && value === defaultValue) continue;
    if (name === "keep") value.split(",").forEach((column) => query.append(name, column.trim()));
    else query.append(name, dataset.field ? `${dataset.field}=${value}` : value);
  }
  return query;
}

/**
 * The API names options by their parameters; the dialog knows them by their labels.
 * @param {HTMLFormElement} form
 * @param {string} message
 */
function withLabels(form, message) {
  return message.replace(/`(?:map=(\w+)|(\w+))(?:=([^`]*))?`/g, (text, field, name, encoded = "") => {
    const input = form.querySelector(field ? `[data-field="${field}"]` : `[name="${name}"]:not([data-field])`);
    const value = new URLSearchParams(`value=${encoded}`).get("value");
    return input ? `“${input.closest("label")?.textContent.trim()}”${value ? ` ${value}` : ""}` : text;
  });
}

/**
 * @param {string} list
 * @param {string[]} values
 */
function suggest(list, values) {
  find(list, HTMLElement).replaceChildren(...values.map((value) => new Option(value)));
}

/** @param {Preview["items"]} items */
function table(items) {
  const payloads = items.map(({ payload }) => (JSON.stringify(payload).startsWith("{") ? payload : { payload }));
  const fields = [...new Set(items.flatMap(Object.keys))].filter((name) => name !== "payload");
  const columns = [...new Set(payloads.flatMap(Object.keys))].slice(0, MAX_COLUMNS);

  /** @type {(tag: string, values: unknown[]) => HTMLElement} */
  const row = (tag, values) => {
    const cells = values.map((value, index) => {
      const text = typeof value === "string" ? value : (JSON.stringify(value) ?? "");
      const content = element("span", { class: "clip", title: text }, text);
      return element(tag, index < fields.length ? { class: "field" } : {}, content);
    });
    return element("tr", {}, ...cells);
  };
  const rows = items.map((item, index) =>
    row("td", [...fields.map((name) => item[name]), ...columns.map((name) => payloads[index][name])]),
  );
  const content = element("table", {}, row("th", [...fields, ...columns]), ...rows);
  return element("div", { class: "card scroll", tabindex: "0", role: "group", "aria-label": "Preview" }, content);
}

/**
 * @param {HTMLFormElement} form
 * @param {Preview} preview
 */
function show(form, { count: total, new: added, replaced, skipped, skipReasons, items, columns, notes, warnings }) {
  const extent = total > items.length ? `the first ${items.length} of ` : "";
  const outcome = Object.entries({ new: added, replaced, skipped }).map(([name, rows]) => `${rows.toLocaleString("en")} ${name}`);
  const reasons = skipReasons.map(({ reason, count: rows, index, key }) => {
    const first = key ?? `item ${index + 1}`;
    return `skipping ${rows === 1 ? first : `${count(rows, "row")}, such as ${first}`}: ${reason}`;
  });
  suggest("#columns", columns);
  find("#preview", HTMLElement).replaceChildren(
    element("h3", {}, `Preview of ${extent}${count(total, "item")}`),
    element("p", { id: "outcome" }, element("strong", {}, outcome.join(", "))),
    ...[...notes, ...reasons].map((note) => element("p", { class: "muted sentence" }, withLabels(form, note))),
    ...warnings.map((warning) => element("p", { class: "notice warn sentence" }, withLabels(form, warning))),
    total ? table(items) : "",
  );
  const button = find(".primary", HTMLButtonElement, form);
  button.textContent = replaced ? `Replace ${count(replaced, "item")}${added ? ` and add ${added}` : ""}` : `Add ${count(added, "item")}`;
  button.disabled = added + replaced === 0;
}

/** @param {HTMLFormElement} form */
async function preview(form) {
  const [file, requested, area] = [chosenFile(form), version, find("#preview", HTMLElement)];
  if (!file) return area.replaceChildren();
  if (!area.hasChildNodes()) area.append("Reading the file…");
  try {
    const text = await (await request("POST", `${form.dataset.path}/items/preview?${options(form)}`, file)).text();
    if (requested === version) show(form, parseExactly(text));
  } catch (error) {
    if (requested !== version) return;
    area.replaceChildren(element("p", { class: "notice bad sentence" }, withLabels(form, messageOf(error))));
    find("details", HTMLDetailsElement, form).open = true;
  }
}

/**
 * Choosing the first key column skips existing keys, until the user decides otherwise.
 * @param {HTMLFormElement} form
 * @param {HTMLInputElement} changed
 */
function followKey(form, changed) {
  const box = form.querySelector("[name=unique]");
  if (!(box instanceof HTMLInputElement)) return;
  if (changed === box) box.dataset.chosen = "";
  const isFirstKey = changed.dataset.field === "key" && !changed.defaultValue;
  if (isFirstKey && !("chosen" in box.dataset)) box.checked = box.defaultChecked || changed.value !== "";
}

/** @param {HTMLFormElement} form */
function invalidate(form) {
  version = crypto.getRandomValues(new Uint32Array(4)).join("-");
  Object.assign(find(".primary", HTMLButtonElement, form), { disabled: true, textContent: "Add items" });
  clearTimeout(timer);
  timer = setTimeout(preview, TYPING_PAUSE_MS, form);
}

/**
 * @param {HTMLFormElement} form
 * @param {string} path
 */
export async function upload(form, path) {
  const url = `${path}/items?${options(form)}&remember=true`;
  /** @type {{items: {created: boolean, replaced?: boolean}[]}} */
  const { items } = await api("POST", url, chosenFile(form), { "Idempotency-Key": version });
  const [added, replaced] = [items.filter((item) => item.created).length, items.filter((item) => item.replaced).length];
  const rest = items.length - added - replaced;
  const parts = [replaced && `replaced ${count(replaced, "failed item")}`, (added || !replaced) && `added ${count(added, "item")}`];
  const summary = `${parts.filter(Boolean).join(" and ")} in ${path.split("/").at(-1)}`;
  toast(`${summary[0].toUpperCase()}${summary.slice(1)}${rest ? `; ${rest} already existed` : ""}`);
  // The dialog must be closed, or the refresh leaves it without the remembered options.
  form.closest("dialog")?.close();
  await refresh();
}

const form = document.querySelector("#upload form");
if (form instanceof HTMLFormElement) {
  form.addEventListener("input", ({ target }) => {
    if (target instanceof HTMLInputElement) followKey(form, target);
    invalidate(form);
  });
  form.addEventListener("reset", () => {
    invalidate(form);
    find("#preview", HTMLElement).replaceChildren();
    suggest("#zones", Intl.supportedValuesOf("timeZone"));
  });
}
