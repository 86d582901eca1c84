// The upload dialog. A file can be added only after its preview with the current options has succeeded.

import { api, parseExactly, Problem, request } from "./api.js";
import { count, element, find, messageOf, toast } from "./dom.js";
import { refresh } from "./live.js";
import { chosenKey, clearLines, hasNoKey, offer, showKeyLists } from "./upload-lists.js";
import { addAnswers, answerList, forgetAnswers, questionCard } from "./upload-questions.js";
import { conflicts, differences, table } from "./upload-tables.js";

/**
 * @typedef {object} Preview
 * @property {number} count
 * @property {number} new
 * @property {number} replaced
 * @property {number} skipped
 * @property {{reason: string, count: number, index: number, key?: string}[]} skipReasons
 * @property {import("./upload-tables.js").Change[]} [changes]
 * @property {import("./upload-tables.js").Conflict[]} [conflicts]
 * @property {import("./api.js").Outline} [outline]
 * @property {string} [jobName]
 * @property {Record<string, any>[]} items
 * @property {string[]} columns
 * @property {string[]} keyColumns
 * @property {boolean} startsAtOnce
 * @property {string[]} notes
 * @property {string[]} warnings
 */

const TYPING_PAUSE_MS = 300;

/** Identifies the current file and options. As the idempotency key, it makes a retry after a lost response safe. */
let version = "";
let timer = 0;

/** @param {HTMLFormElement} form */
const chosenFile = (form) => find("[type=file]", HTMLInputElement, form).files?.[0];

/** @param {HTMLFormElement} form */
function options(form) {
  const query = new URLSearchParams({ fileName: chosenFile(form)?.name ?? "" });
  const isJson = /\.(jsonl?|ndjson)$/i.test(chosenFile(form)?.name ?? "");
  for (const { name, value, defaultValue, type, checked, dataset } of form.querySelectorAll("input")) {
    if (!name || !value || (type === "checkbox" && !checked)) continue;
    // The remembered columns belong to tables.
    if (isJson && ["map", "keep"].includes(name) && value === defaultValue) continue;
    if (["keep", "asWritten"].includes(name)) value.split(",").forEach((column) => query.append(name, column.trim()));
    else query.append(name, dataset.field ? `${dataset.field}=${value}` : value);
  }
  for (const { name, value, dataset } of form.querySelectorAll("select")) {
    if (value && !dataset.field) query.append(name, value);
  }
  if (!isJson) chosenKey(form).forEach((column) => query.append("map", `key=${column}`));
  addAnswers(query);
  return query;
}

/** @param {Element | null} label */
const captionOf = (label) => [...(label?.childNodes ?? [])].find((node) => node instanceof Text && node.data.trim())?.textContent?.trim();

/**
 * The API names options by their parameters; the dialog knows them by their labels.
 * @param {HTMLFormElement} form
 * @param {string} message
 */
function withLabels(form, message) {
  return message.replace(/`(?:map=(\w+)|(\w+))(?:=([^`]*))?`/g, (text, field, name, encoded = "") => {
    const input = form.querySelector(field ? `[data-field="${field}"]` : `[name="${name}"]:not([data-field])`);
    const value = new URLSearchParams(`value=${encoded}`).get("value")?.replace(/^COLUMN$/, "");
    return input ? `“${captionOf(input.closest("label"))}”${value ? ` ${value}` : ""}` : text;
  });
}

/**
 * @param {string} list
 * @param {string[]} values
 */
function suggest(list, values) {
  find(list, HTMLElement).replaceChildren(...values.map((value) => new Option(value)));
}

/**
 * @param {HTMLFormElement} form
 * @param {Preview} preview
 */
function show(form, preview) {
  const { count: total, new: added, replaced, skipped, skipReasons, changes = [], jobName, items, columns, notes, warnings } = preview;
  const needsKey = columns.length > 0 && preview.keyColumns.length === 0 && !hasNoKey(form);
  const extent = added + replaced > items.length ? `The first ${items.length} of the` : "The";
  const kinds = [added && "new", replaced && "changed"].filter(Boolean).join(" and ");
  const outcome = Object.entries({ new: added, replaced, skipped }).map(([name, rows]) => `${rows.toLocaleString("en")} ${name}`);
  const reasons = skipReasons.map(({ reason, count: rows, index, key }) => {
    const first = key ?? `item ${index + 1}`;
    return `skipping ${rows === 1 ? first : `${count(rows, "row")}, such as ${first}`}: ${reason}`;
  });
  if (jobName) notes.push(`new items get the job name ${jobName}`);
  suggest("#columns", columns);
  offer(form, preview.outline);
  find("#preview", HTMLElement).replaceChildren(
    ...answerList(form),
    needsKey ? element("p", { class: "notice warn" }, "Choose the key column above, or “No key”.") : "",
    element("h3", {}, `Preview of ${count(total, "item")}`),
    element("p", { id: "outcome" }, element("strong", {}, outcome.join(", "))),
    preview.startsAtOnce ? element("p", { id: "starts", class: "notice" }, "A worker is running, and will start these items at once.") : "",
    ...[...notes, ...reasons].map((note) => element("p", { class: "muted sentence" }, withLabels(form, note))),
    ...warnings.map((warning) => element("p", { class: "notice warn sentence" }, withLabels(form, warning))),
    ...conflicts(preview.conflicts ?? [], form.querySelector("[name=replaceFailed]:not(:checked)") !== null),
    ...(added ? [element("h3", {}, `${extent} ${kinds} items`), table(items)] : []),
    ...(replaced ? differences(changes) : []),
  );
  const button = find(".primary", HTMLButtonElement, form);
  const differing = preview.conflicts?.length ?? 0;
  if (replaced) button.textContent = `Replace ${count(replaced, "item")}${added ? ` and add ${added}` : ""}`;
  else button.textContent = differing && !added ? `Record ${count(differing, "conflict")}` : `Add ${count(added, "item")}`;
  button.disabled = needsKey || added + replaced + differing === 0;
  if (replaced || differing) reveal(form);
}

/**
 * Shows the file's faults and questions, and opens the options if a fault names one of them.
 * @param {HTMLFormElement} form
 * @param {unknown} error
 */
function refuse(form, error) {
  const questions = error instanceof Problem ? error.questions : [];
  const faults = messageOf(error).split("\n").filter((line) => questions.every(({ text }) => text !== line));
  const message = withLabels(form, faults.join("\n"));
  const lines = message.split("\n").map((line) => element("p", { class: "sentence" }, line));
  find("#preview", HTMLElement).replaceChildren(
    ...answerList(form),
    message ? element("div", { class: "notice bad" }, ...lines) : "",
    ...questions.map((question) => questionCard(form, question)),
  );
  const details = find("details", HTMLDetailsElement, form);
  details.open ||= [...details.querySelectorAll("label")].some((label) => message.includes(`“${captionOf(label)}”`));
  reveal(form);
}

/**
 * Scrolls to the preview, unless the user is typing.
 * @param {HTMLFormElement} form
 */
function reveal(form) {
  if (!form.querySelector("input:focus:read-write")) find("#preview", HTMLElement).scrollIntoView({ block: "nearest" });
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
    if (error instanceof Problem) offer(form, error.outline);
    refuse(form, error);
  }
}

/** @param {HTMLFormElement} form */
function forgetFile(form) {
  clearLines(form);
  forgetAnswers();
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
  /** @type {{items: {created: boolean, replaced?: boolean, skipped?: string}[], conflicts?: object[]}} */
  const { items, conflicts: differing = [] } = await api("POST", url, chosenFile(form), { "Idempotency-Key": version });
  const [added, replaced] = [items.filter((item) => item.created).length, items.filter((item) => item.replaced).length];
  const reasons = items.flatMap(({ skipped }) => skipped ?? []);
  const rest = items.length - added - replaced - reasons.length;
  const parts = [replaced && `replaced ${count(replaced, "failed item")}`, (added || !replaced) && `added ${count(added, "item")}`];
  const summary = `${parts.filter(Boolean).join(" and ")} in ${path.split("/").at(-1)}`;
  const why = new Set(reasons).size === 1 ? `, because ${reasons[0].split(";")[0]}` : "";
  const others = [rest && `${rest} already existed`, reasons.length && `skipped ${reasons.length}${why}`, differing.length && count(differing.length, "conflict")];
  toast([`${summary[0].toUpperCase()}${summary.slice(1)}`, ...others].filter(Boolean).join("; "), differing.length ? "warn" : undefined);
  // The dialog must be closed, or the refresh leaves it without the remembered options.
  form.closest("dialog")?.close();
  await refresh();
}

const form = document.querySelector("#upload form");
if (form instanceof HTMLFormElement) {
  form.addEventListener("input", ({ target }) => {
    if (target instanceof HTMLInputElement && target.type === "file") forgetFile(form);
    else if (target instanceof HTMLInputElement || target instanceof HTMLSelectElement) forgetAnswers(target.name);
    showKeyLists(form);
    invalidate(form);
  });
  // Choosing the same file again counts as cancelling, though its content may have changed.
  form.addEventListener("cancel", () => {
    forgetAnswers();
    invalidate(form);
  });
  form.addEventListener("opening", () => showKeyLists(form));
  form.addEventListener("reset", () => {
    forgetFile(form);
    invalidate(form);
    find("#preview", HTMLElement).replaceChildren();
    suggest("#zones", Intl.supportedValuesOf("timeZone"));
  });
}
