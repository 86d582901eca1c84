// The questions about an uploaded file, and the answers that the user has given.

import { element } from "./dom.js";
import { chooseKey } from "./upload-lists.js";

/** @typedef {{label: string, options: string}} Answer */
/** @typedef {{text: string, rows: {line: number, text: string}[], answers: Answer[]}} Question */

/** The parameters that may be given several times. */
const LISTS = ["map", "keep", "skip", "take"];

/**
 * They hold for the chosen file only.
 * @type {{about: string, label: string, options: URLSearchParams}[]}
 */
let given = [];

/**
 * Forgets the answers that set this parameter, or all of them.
 * @param {string} [name]
 */
export function forgetAnswers(name) {
  given = given.filter(({ options }) => name !== undefined && (LISTS.includes(name) || !options.has(name)));
}

/** @param {URLSearchParams} query */
export function addAnswers(query) {
  for (const [name, value] of given.flatMap(({ options }) => [...options])) {
    if (LISTS.includes(name)) query.append(name, value);
    else query.set(name, value);
  }
}

/**
 * @param {HTMLFormElement} form
 * @param {string} label
 * @param {() => void} change
 */
function changeButton(form, label, change) {
  const button = element("button", { type: "button", class: "small" }, label);
  button.addEventListener("click", () => {
    change();
    form.dispatchEvent(new Event("input"));
  });
  return button;
}

/**
 * @param {HTMLFormElement} form
 * @param {Question} question
 */
export function questionCard(form, { text, rows, answers }) {
  /** @param {Answer} answer */
  const give = ({ label, options: query }) => {
    const options = new URLSearchParams(query);
    const keys = options.getAll("map").filter((entry) => entry.startsWith("key="));
    if (keys.length > 0) chooseKey(form, keys.map((entry) => entry.slice("key=".length)));
    else given.push({ about: /^lines? [^:]*/.exec(text)?.[0] ?? "", label, options });
  };
  const lines = rows.map(({ line, text: cells }) => element("tr", {}, element("th", { scope: "row" }, String(line)), element("td", {}, cells)));
  return element(
    "div",
    { class: "notice warn question stack", role: "group", "aria-label": text },
    element("p", { class: "sentence" }, text),
    lines.length > 0 ? element("table", {}, element("tbody", {}, ...lines)) : "",
    element("div", { class: "row" }, ...answers.map((answer) => changeButton(form, answer.label, () => give(answer)))),
  );
}

/**
 * The answers so far, each with a button that takes it back.
 * @param {HTMLFormElement} form
 */
export function answerList(form) {
  return given.map((answer) => {
    const undo = changeButton(form, "Undo", () => (given = given.filter((other) => other !== answer)));
    const text = answer.about ? `Your answer about ${answer.about}: ${answer.label}` : `Your answer: ${answer.label}`;
    return element("p", { class: "row muted" }, text, undo);
  });
}
