// The payload and output cards: colours, indentation and copying.

import { element, find, onClick, toast } from "./dom.js";

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|\s+|[[\]{},:]/gs;
const STRING = /("[^"\\]*(?:\\.[^"\\]*)*")/;
const MAX_COLOURED = 50_000;

/** The stored text of views that are indented. @type {WeakMap<Element, string>} */
const stored = new WeakMap();

/**
 * Changes only white space. Parsing would round numbers, reorder members and drop repeated ones.
 * @param {string} json
 */
function indent(json) {
  let depth = 0;
  const line = (/** @type {number} */ step) => `\n${"  ".repeat((depth += step))}`;
  return json.replace(TOKEN, (token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    if (token === ",") return token + line(0);
    return token === ":" ? ": " : token.trim();
  });
}

/**
 * @param {Element} view
 * @param {string} json
 */
function show(view, json) {
  const pieces = json.length > MAX_COLOURED ? [json] : json.split(STRING);
  const nodes = pieces.map((piece, index) => {
    if (index % 2 === 0) return piece;
    return element("span", { class: /^\s*:/.test(pieces[index + 1]) ? "toned accent" : "toned good" }, piece);
  });
  view.replaceChildren(...nodes);
}

function colourNewViews() {
  for (const view of document.querySelectorAll("pre[data-uncoloured]")) {
    view.removeAttribute("data-uncoloured");
    show(view, view.textContent);
  }
}

document.addEventListener("refreshed", colourNewViews);
colourNewViews();

onClick("[data-indent]", (button) => {
  const view = find(button.dataset.indent ?? "", HTMLElement);
  const original = stored.get(view);
  if (!stored.delete(view)) stored.set(view, view.textContent);
  show(view, original ?? indent(view.textContent));
  button.textContent = original ? "Indent" : "Show as stored";
});

onClick("[data-copy]", async (button) => {
  const view = find(button.dataset.copy ?? "", HTMLElement);
  // There is no clipboard API over plain HTTP.
  if (!isSecureContext) return getSelection()?.selectAllChildren(view);
  await navigator.clipboard.writeText(stored.get(view) ?? view.textContent);
  toast("Copied");
});
