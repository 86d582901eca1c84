// The lists of the upload dialog that come from the file: its key columns, its sheets and its header row.

import { find } from "./dom.js";

/** @param {HTMLFormElement} form */
const keyLists = (form) => [...form.querySelectorAll("select")].filter((list) => list.dataset.field === "key");

/**
 * Replaces the options of a list. It keeps the fixed ones, the chosen one, and the one that the queue remembers.
 * @param {HTMLSelectElement} list
 * @param {HTMLOptionElement[]} options
 */
function fill(list, options) {
  const chosen = list.value;
  const kept = [...list.options].filter((option) => !option.value || "noKey" in option.dataset || option.selected || option.defaultSelected);
  const added = options.map((option) => kept.find(({ value }) => value === option.value) ?? option);
  list.replaceChildren(...kept.filter((option) => !added.includes(option)), ...added);
  list.value = chosen;
}

/**
 * @param {HTMLFormElement} form
 * @param {import("./api.js").Outline} [outline]
 */
export function offer(form, outline) {
  if (!outline) return;
  for (const list of keyLists(form)) {
    fill(list, [...new Set(outline.columns)].map((column) => new Option(column, column)));
  }
  fill(find("[name=sheet]", HTMLSelectElement, form), (outline.sheets ?? []).map((sheet) => new Option(sheet, sheet)));
  const rows = find("[name=headerRow]", HTMLSelectElement, form);
  fill(rows, outline.rows.map(({ line, text }) => new Option(`${line}: ${text}`, String(line))));
  rows.options[0].text = !rows.value && outline.headerRow ? `Detect (line ${outline.headerRow})` : "Detect";
}

/** @param {HTMLFormElement} form */
export const hasNoKey = (form) => "noKey" in keyLists(form)[0].selectedOptions[0].dataset;

/**
 * The chosen key columns. The one empty name stands for "no key".
 * @param {HTMLFormElement} form
 */
export const chosenKey = (form) => (hasNoKey(form) ? [""] : keyLists(form).map(({ value }) => value).filter(Boolean));

/**
 * The reverse of `chosenKey`.
 * @param {HTMLFormElement} form
 * @param {string[]} columns
 */
export function chooseKey(form, columns) {
  keyLists(form).forEach((list, index) => {
    const column = columns[index];
    if (column && ![...list.options].some(({ value }) => value === column)) list.add(new Option(column, column));
    list.value = column ?? "";
  });
  if (columns[0] === "") find("[data-no-key]", HTMLOptionElement, form).selected = true;
}

/**
 * Shows the key columns that are chosen, and a list for one more.
 * @param {HTMLFormElement} form
 */
export function showKeyLists(form) {
  const lists = keyLists(form);
  lists.forEach((list, index) => {
    const isUnused = hasNoKey(form) || (!list.value && !lists[index - 1]?.value);
    list.closest("label")?.toggleAttribute("hidden", index > 0 && isUnused);
  });
}

/**
 * The lines and sheets of one file say nothing about the next.
 * @param {HTMLFormElement} form
 */
export function clearLines(form) {
  for (const name of ["headerRow", "sheet"]) {
    find(`[name=${name}]`, HTMLSelectElement, form).replaceChildren(new Option("Detect", ""));
  }
  for (const name of ["lastRow", "skip", "take"]) find(`[name=${name}]`, HTMLInputElement, form).value = "";
}
