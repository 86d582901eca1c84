// Applies as much of an update as leaves the user's aim and selection alone.
//
// Only layout can tell what an update moves, so it is first tried on an invisible copy of the page.

import { CONTROL, focusedOn, pointedAt, ROW } from "./aim.js";
import { morph, morphValues } from "./morph.js";

/** Less than this many pixels is not a move. */
const TOLERANCE = 0.75;

/** @typedef {(live: Element, next: Element, aims: Element[]) => void} Merge */
/** @typedef {{aim: Element, reason: "pointer" | "focus"}} Pin */

/** Ever smaller parts of an update: all values, those outside the aimed rows, and those outside their cards. */
const PARTIAL_MERGES = [undefined, `${ROW}, button, .button`, "#live > *"].map((spared) => {
  /** @type {Merge} */
  const merge = (live, next, aims) => morphValues(live, next, ROW, spared ? aims.map((aim) => aim.closest(spared)) : []);
  return merge;
});

/** The part of a pixel that the last scroll could not make up, so that a row does not creep. */
let remainder = 0;

/**
 * @template {Element} T
 * @param {T} original
 */
const copyOf = (original) => /** @type {T} */ (original.cloneNode(true));

/**
 * Whether an update would drop a row that is ticked or has selected text.
 * @param {Element} live
 * @param {Element} next
 */
function dropsSelection(live, next) {
  const selection = getSelection();
  const ends = selection && !selection.isCollapsed ? [selection.anchorNode, selection.focusNode] : [];
  return [...live.querySelectorAll("input[type=checkbox][data-select]:checked"), ...ends].some((node) => {
    const key = node?.parentElement?.closest("#live [data-key]")?.getAttribute("data-key");
    return key && !next.querySelector(`[data-key="${CSS.escape(key)}"]`);
  });
}

/**
 * What a pin's target does, and the boxes that have to stay. A pointer in a row may be on its way to any control there.
 * @param {Pin} pin
 */
function survey({ aim, reason }) {
  const row = reason === "pointer" ? aim.closest(ROW) : null;
  const elements = row ? [row, ...row.querySelectorAll(CONTROL)] : [aim];
  return {
    // The focus stays on a control that grows or shrinks. The pointer may not.
    mayResize: reason === "focus",
    top: aim.getBoundingClientRect().top,
    meaning: ["href", "data-post", "data-delete", "data-open"].map((name) => aim.getAttribute(name)).join(),
    boxes: new Map(elements.map((element) => [element, element.getBoundingClientRect()])),
  };
}

/**
 * Whether two surveys agree once the page has scrolled by `shift`.
 * @param {ReturnType<typeof survey>} before
 * @param {ReturnType<typeof survey>} after
 * @param {number} shift
 */
function isSame(before, after, shift) {
  if (before.meaning !== after.meaning || before.boxes.size !== after.boxes.size) return false;
  return [...before.boxes].every(([element, old]) => {
    const box = element.isConnected && after.boxes.get(element);
    if (!box) return false;
    const moves = [box.left - old.left, box.top - shift - old.top];
    if (!before.mayResize) moves.push(box.width - old.width, box.height - old.height);
    return moves.every((move) => Math.abs(move) < TOLERANCE);
  });
}

/**
 * The part of `shift` that scrolling can make up. A page at its top stays there, so that new alerts are seen.
 * @param {number} shift
 * @param {number} growth Of the page.
 */
function scrollable(shift, growth) {
  if (scrollY === 0) return 0;
  const { scrollHeight, clientHeight } = document.documentElement;
  const reached = Math.max(0, Math.min(scrollY + shift, scrollHeight + growth - clientHeight)) - scrollY;
  return Math.abs(reached - shift) <= 1 ? shift : reached;
}

/**
 * Tries `merge` on a copy of `live`, and returns the reason of the first pin that it disturbs.
 * @param {HTMLElement} live
 * @param {Element} next
 * @param {Pin[]} pins
 * @param {Merge} merge
 */
function rehearse(live, next, pins, merge) {
  if (pins.length === 0) return undefined;
  const copy = copyOf(live);
  const [originals, twins] = [live, copy].map((root) => [...root.querySelectorAll("*")]);
  const twinPins = pins.map(({ aim, reason }) => ({ aim: twins[originals.indexOf(aim)], reason }));
  const width = `${live.getBoundingClientRect().width}px`;
  Object.assign(copy.style, { position: "fixed", top: "0", left: "0", width, visibility: "hidden" });
  live.after(copy);
  try {
    for (const box of live.querySelectorAll(".scroll")) twins[originals.indexOf(box)].scrollLeft = box.scrollLeft;
    const [before, height] = [twinPins.map(survey), copy.offsetHeight];
    merge(copy, copyOf(next), twinPins.map(({ aim }) => aim));
    const after = twinPins.map(survey);
    const shift = scrollable(after[0].top - before[0].top, copy.offsetHeight - height);
    return pins.find((_, index) => !isSame(before[index], after[index], shift))?.reason;
  } finally {
    copy.remove();
  }
}

/**
 * Keeps `aim`, or else the first visible row, where it is. Browsers do not anchor inside a box that scrolls sideways.
 * @param {Element | undefined} aim
 * @param {() => void} change
 */
function keepingPlace(aim, change) {
  const isScrolled = scrollY > 0;
  const anchors = [...(aim ? [aim] : []), ...document.querySelectorAll("#live tr[data-key]")]
    .map((element) => ({ element, top: element.getBoundingClientRect().top }))
    .filter(({ element, top }) => element === aim || (top >= 0 && top < innerHeight / 2));
  change();
  const anchor = anchors.find(({ element }) => element.isConnected);
  if (!anchor || !isScrolled) return;
  const shift = () => anchor.element.getBoundingClientRect().top - anchor.top + remainder;
  if (Math.round(shift())) scrollBy(0, Math.round(shift()));
  remainder = Math.abs(shift()) < 1 ? shift() : 0;
}

/**
 * Merges `next` into `live`. If a part of it has to wait, returns what it waits for.
 * @param {HTMLElement} live
 * @param {Element} next
 * @param {boolean} mayHold
 */
export function mergeOrHold(live, next, mayHold) {
  /** @type {Pin[]} */
  const pins = [];
  const [pointed, focused] = [pointedAt(), focusedOn()];
  if (pointed) pins.push({ aim: pointed, reason: "pointer" });
  if (focused) pins.push({ aim: focused, reason: "focus" });
  const aims = pins.map(({ aim }) => aim);

  /** @type {string | undefined} */
  let reason;
  if (mayHold) reason = dropsSelection(live, next) ? "selection" : rehearse(live, next, pins, morph);
  const merge = reason ? PARTIAL_MERGES.find((partial) => !rehearse(live, next, pins, partial)) : morph;
  // An action may send its own row far away, and the view should not go with it.
  if (merge) keepingPlace(mayHold ? aims[0] : undefined, () => merge(live, next, aims));
  return reason;
}
