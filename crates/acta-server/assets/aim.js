// What the user is about to act on, by pointer or keyboard, and which clicks were meant for something else.

import { toast } from "./dom.js";

export const ROW = "tr, li[data-key]";
export const CONTROL = "a, button, input, select, summary";
const BUTTON = "button, .button";
const ACTION = "[data-post], [data-delete], [data-open]";
/** A pointer that is still for this long was left there, as on a wall display. */
const PARKED_MS = 60_000;

/** Where the pointer last moved to, and the control that was there. */
let pointer = { x: NaN, y: NaN, movedAt: 0, control: /** @type {Element | null | undefined} */ (null) };
/** The last click, until the pointer moves. @type {{row: Element | null} | undefined} */
let restingClick;
/** The action that the current series of clicks began on. @type {Element | null} */
let firstAction = null;
let usesKeyboard = true;

const isParked = () => Date.now() - pointer.movedAt > PARKED_MS;
const underPointer = () => (Number.isNaN(pointer.x) ? null : document.elementFromPoint(pointer.x, pointer.y));

/**
 * The control or else the row at `target`, if it is a row's or a button.
 * @param {Element | null} target
 */
function aimAt(target) {
  if (!target?.closest("#live")) return null;
  return target.closest(ROW) ? target.closest(`${CONTROL}, ${ROW}`) : target.closest(BUTTON);
}

/** What the pointer is aimed at. Whatever a click leaves under it was not aimed at, except the row that was clicked. */
export function pointedAt() {
  const aim = isParked() ? null : aimAt(underPointer());
  return !restingClick || restingClick.row?.contains(aim) ? aim : null;
}

/** What the keyboard is aimed at. A click leaves the focus behind too, but that does not count. */
export function focusedOn() {
  return usesKeyboard ? aimAt(document.querySelector(":focus-visible")) : null;
}

/** @param {MouseEvent} event */
function track({ type, clientX: x, clientY: y }) {
  // Browsers also report a move when the page changes under a still pointer.
  if (type !== "wheel" && Math.abs(x - pointer.x) < 1 && Math.abs(y - pointer.y) < 1) return;
  pointer = { x, y, movedAt: Date.now(), control: document.elementFromPoint(x, y)?.closest(CONTROL) };
  restingClick = undefined;
}

/** @param {MouseEvent} event */
function screenClick(event) {
  // A click by keyboard or script has no count.
  if (event.detail === 0 || !(event.target instanceof Element)) return;
  const action = event.target.closest(ACTION);
  // The first click's refresh or dialog may have put another control here.
  const isRepeat = event.detail > 1 && firstAction !== null;
  const isStale = action !== null && action !== pointer.control && !Number.isNaN(pointer.x) && isParked();
  if (event.detail === 1) firstAction = action;
  restingClick = { row: event.target.closest(ROW) };
  pointer.movedAt = Date.now();
  if (!isRepeat && !isStale) return;
  event.preventDefault();
  event.stopImmediatePropagation();
  if (isStale) toast("The page changed under the pointer, so nothing was done. Check, and click again.", "warn");
}

addEventListener("pointermove", track);
addEventListener("wheel", track, { passive: true });
addEventListener("pointerdown", (event) => {
  track(event);
  restingClick = undefined;
  usesKeyboard = false;
});
document.documentElement.addEventListener("pointerleave", () => (pointer.x = NaN));
addEventListener("keydown", ({ key, target }) => {
  const isOnPage = target instanceof Element && !target.closest("dialog");
  if (isOnPage && ["Tab", "Enter", " "].includes(key)) usesKeyboard = true;
});
addEventListener("click", screenClick, { capture: true });
