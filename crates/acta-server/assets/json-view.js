// The buttons of a payload or output card.

import { find, onClick, toast } from "./dom.js";

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|\s+|[[\]{},:]/gs;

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

onClick("[data-indent]", (button) => {
  const view = find(button.dataset.indent ?? "", HTMLElement);
  const original = stored.get(view);
  if (!stored.delete(view)) stored.set(view, view.textContent);
  view.textContent = original ?? indent(view.textContent);
  button.textContent = original ? "Indent" : "Show as stored";
});

onClick("[data-copy]", async (button) => {
  const view = find(button.dataset.copy ?? "", HTMLElement);
  // There is no clipboard API over plain HTTP.
  if (!isSecureContext) return getSelection()?.selectAllChildren(view);
  await navigator.clipboard.writeText(stored.get(view) ?? view.textContent);
  toast("Copied");
});
