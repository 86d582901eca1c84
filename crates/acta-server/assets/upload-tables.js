// The tables in the preview of an upload.

import { count, element } from "./dom.js";

/** @typedef {{index: number, key?: string, member: string, before?: string, after?: string, kept: boolean}} Change */
/** @typedef {{column: string, inFile: string, inJob: string}} Difference */
/** @typedef {{index: number, line?: number, key?: string, reason: string, differences: Difference[]}} Conflict */

const MAX_COLUMNS = 50;
const MAX_CONFLICTS = 1000;

/** @type {(tag: string, texts: string[]) => HTMLElement} */
const textRow = (tag, texts) => element("tr", {}, ...texts.map((text) => element(tag, {}, text)));

/** @param {Record<string, any>[]} items */
export function table(items) {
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
  return scrolling("Preview", [row("th", [...fields, ...columns]), ...rows]);
}

/**
 * @param {string} label
 * @param {HTMLElement[]} rows
 */
function scrolling(label, rows) {
  const content = element("table", {});
  rows.forEach((row) => content.append(row));
  return element("div", { class: "card scroll", tabindex: "0", role: "group", "aria-label": label }, content);
}

/**
 * The values that a correction changes, and then those that it keeps because they are only respelt.
 * @param {Change[]} changes
 */
export function differences(changes) {
  const parts = [
    { kept: false, title: "Changes", headings: ["Before", "After"] },
    { kept: true, title: "Only respelt, so not changed", headings: ["Stays", "In the file"] },
  ];
  return parts.flatMap(({ kept, title, headings }) => {
    const rows = changes
      .filter((change) => change.kept === kept)
      .map(({ index, key, member, before, after }) => textRow("td", [key ?? `item ${index + 1}`, member, before ?? "none", after ?? "none"]));
    if (rows.length === 0) return kept ? [] : [element("p", {}, "No value changes.")];
    return [element("h3", {}, title), scrolling(title, [textRow("th", ["Item", "Column", ...headings]), ...rows])];
  });
}

/**
 * The rows that would be left out although their values are not those in the queue.
 * @param {Conflict[]} all
 * @param {boolean} mayReplace Whether “Replace failed items” could still be ticked.
 */
export function conflicts(all, mayReplace) {
  if (all.length === 0) return [];
  const rows = all.slice(0, MAX_CONFLICTS).flatMap(({ index, line, key = "", reason, differences: values }) => {
    const place = line === undefined ? `item ${index + 1}` : `line ${line}`;
    const cells = values.length > 0 ? values : [{ column: "", inFile: "", inJob: "" }];
    return cells.map(({ column, inFile, inJob }) => textRow("td", [place, key, column, inFile, inJob, reason]));
  });
  const advice = `If a row is another item, choose a further key column.${mayReplace ? " If it corrects a failed item, tick “Replace failed items”." : ""}`;
  return [
    element("p", { class: "notice warn" }, `${count(all.length, "row")} will be left out with other values than the queue has. ${advice}`),
    scrolling("Conflicts", [textRow("th", ["Row", "Key", "Column", "In the file", "In the queue", "Reason"]), ...rows]),
  ];
}
