// A job's stream, as text. Each run of events with one step and one name is a row.

import { parseExactly, request } from "./api.js";
import { element, find, messageOf } from "./dom.js";
import { isPaused } from "./live.js";

const MAX_CHARACTERS = 200_000;
const MAX_ROWS = 200;
/** After a wait this long without events, only the page's next update asks again. So a hidden page rests. */
const WAIT = "5s";

/** @typedef {{type: string, step: string | null, stream: string | null, number: number, from: number, value: any}} Event */
/** @typedef {{step: string | null, stream: string | null, parts: {number: number, text: string}[], view: HTMLElement}} Row */

/** @type {Row[]} */
let rows = [];
/** @type {Set<Row>} */
const changed = new Set();
let characters = 0;
let cursor = "";
let isLoading = false;

/** @param {Event} event */
function textOf({ value }) {
  if (typeof value === "string") return value;
  return value instanceof Object && "acta.encrypted" in value ? "[encrypted] " : `${JSON.stringify(value)}\n`;
}

/** @param {Event} event */
function add(event) {
  const { step, stream, number } = event;
  let row = rows.at(-1);
  if (!row || row.step !== step || row.stream !== stream) {
    const title = element("dt", {}, element("strong", {}, step ?? "Outside steps"), " ", element("small", {}, stream ?? ""));
    rows.push((row = { step, stream, parts: [], view: element("div", {}, title, element("dd", {}, element("pre", {}))) }));
  }
  const text = textOf(event);
  row.parts.push({ number, text });
  characters += text.length;
  changed.add(row);
}

/**
 * @param {Row} row
 * @param {number} start
 * @param {number} count
 */
function drop(row, start, count) {
  for (const { text } of row.parts.splice(start, count)) characters -= text.length;
  changed.add(row);
}

/** @param {Event} event */
function reset({ step, from }) {
  for (const row of rows.filter((row) => row.step === step)) {
    const start = row.parts.findIndex(({ number }) => number >= from);
    if (start >= 0) drop(row, start, Infinity);
  }
  rows = rows.filter(({ parts }) => parts.length > 0);
}

/** @param {HTMLElement} card */
function draw(card) {
  const list = find("dl", HTMLElement, card);
  const isFollowing = list.scrollHeight - list.scrollTop - list.clientHeight < 8;
  while (rows.length > MAX_ROWS || (characters > MAX_CHARACTERS && (rows.length > 1 || rows[0].parts.length > 1))) {
    drop(rows[0], 0, rows.length > MAX_ROWS ? Infinity : Math.ceil(rows[0].parts.length / 10));
    if (rows[0].parts.length === 0) rows.shift();
    find("small", HTMLElement, card).hidden = false;
  }
  for (const { view, parts } of changed) {
    const [pre, text] = [find("pre", HTMLElement, view), parts.map(({ text }) => text).join("")];
    // Appending keeps what the reader has selected.
    if (text.startsWith(pre.textContent)) pre.append(text.slice(pre.textContent.length));
    else pre.textContent = text;
    if (parts.length === 0) view.remove();
    else if (!view.isConnected) list.append(view);
  }
  changed.clear();
  if (isFollowing) list.scrollTop = list.scrollHeight;
}

async function load() {
  const card = document.getElementById("stream");
  if (!card || isLoading) return;
  isLoading = true;
  const problem = find("p", HTMLElement, card);
  try {
    for (let hasMore = true; hasMore; ) {
      const response = await request("GET", `${card.dataset.path}?after=${cursor}&wait=${WAIT}`);
      /** @type {{items: Event[], next: string, ended: boolean}} */
      const { items, next, ended } = parseExactly(await response.text());
      if (cursor && isPaused) break;
      for (const event of items) {
        if (event.type === "data") add(event);
        if (event.type === "reset") reset(event);
      }
      draw(card);
      [cursor, hasMore, problem.hidden] = [next, items.length > 0 && !ended && !document.hidden, true];
    }
  } catch (error) {
    [problem.textContent, problem.hidden] = [messageOf(error), false];
  }
  isLoading = false;
}

document.addEventListener("refreshed", load);
load();
