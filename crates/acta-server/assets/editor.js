// The field editor: one input for each member of a payload. The JSON text area holds what is sent, and an edit replaces only
// its own value there, so the rest of the payload stays byte for byte.

import { element, find } from "./dom.js";

/** @typedef {{name: string, start: number, end: number}} Member */

const MAX_FIELDS = 100;

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * The members of a JSON object, each with the place of its value.
 * @param {string} text
 */
function membersOf(text) {
  /** @type {Member[]} */
  const members = [];
  if (!text.trimStart().startsWith("{") || !isJson(text)) return members;
  let [depth, isInValue] = [0, false];
  for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    if (token === "}" || token === "]") depth--;
    const member = members.at(-1);
    if (depth === 1 && (token === ":" || token === ",")) isInValue = token === ":";
    else if (depth === 1 && !isInValue) members.push({ name: JSON.parse(token), start: -1, end: -1 });
    else if (depth > 0 && member) Object.assign(member, { start: member.start < 0 ? index : member.start, end: index + token.length });
    if (token === "{" || token === "[") depth++;
  }
  return members;
}

/**
 * A string is edited as text, and any other value as JSON, so each keeps its type.
 * @param {HTMLTextAreaElement} source
 * @param {Member} member
 * @param {number} index
 */
function field(source, { name, start, end }, index) {
  const json = source.value.slice(start, end);
  const isText = json.startsWith('"');
  const value = isText ? JSON.parse(json) : json;
  const input = document.createElement(/[\r\n]/.test(value) ? "textarea" : "input");
  input.value = value;
  input.addEventListener("input", () => {
    const edited = isText ? JSON.stringify(input.value) : input.value.trim();
    input.setCustomValidity(isJson(edited) ? "" : 'Write JSON, such as 12.5, true, null or "text".');
    if (!isJson(edited)) return;
    const now = membersOf(source.value)[index];
    source.value = source.value.slice(0, now.start) + edited + source.value.slice(now.end);
  });
  return element("label", {}, name, " ", input, isText ? "" : element("small", {}, /^[-\d]/.test(json) ? "a number" : "JSON"));
}

/** @param {HTMLFormElement} form */
function build(form) {
  const editor = form.querySelector("[data-editor]");
  if (!editor) return;
  const source = find("[name=payload]", HTMLTextAreaElement, form);
  const members = membersOf(source.value);
  editor.replaceChildren(...members.slice(0, MAX_FIELDS).map((member, index) => field(source, member, index)));
  if (members.length === 0 || members.length > MAX_FIELDS) find("details", HTMLDetailsElement, form).open = true;
}

document.addEventListener("opening", ({ target }) => target instanceof HTMLFormElement && build(target));
document.addEventListener("input", ({ target }) => {
  if (target instanceof HTMLTextAreaElement && target.name === "payload" && target.form) build(target.form);
});
