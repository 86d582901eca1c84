// On a phone only a part of the board fits above the guide. This scrolls to the part that a step is about.

import { find } from "../dom.js";

const MARGIN = 12;

/**
 * The jobs, outbox rows and panels on the board, each with what it shows.
 * @param {HTMLElement} lab
 */
function contents(lab) {
  const parts = [...lab.querySelectorAll("[data-state]"), ...lab.querySelectorAll(".lab-worker, #charges, #limits, #scan")];
  return new Map(parts.map((part) => [part, part.getAttribute("data-state") ?? part.textContent]));
}

/**
 * Scrolls the list of steps to the current one.
 * @param {HTMLElement} lab
 */
export function revealStep(lab) {
  const steps = find("#guide nav", HTMLElement, lab);
  const current = steps.querySelector("[aria-current]")?.getBoundingClientRect();
  const list = steps.getBoundingClientRect();
  if (current) steps.scrollLeft += current.left - list.left - (list.width - current.width) / 2;
}

/**
 * Makes the change, then shows the parts that it changed or that the guide names, as many as fit.
 * @param {HTMLElement} lab
 * @param {() => void} change
 */
export function withReveal(lab, change) {
  const before = contents(lab);
  change();
  revealStep(lab);
  const guide = find("#guide", HTMLElement, lab);
  if (getComputedStyle(guide).position !== "fixed") return;

  const parts = contents(lab);
  const changed = [...parts.keys()].filter((part) => before.get(part) !== parts.get(part));
  const names = guide.firstElementChild?.textContent?.match(/\b[A-Z]\d+\b|Worker \d/g) ?? [];
  const named = names.flatMap((name) => [
    ...lab.querySelectorAll(`[data-key="${name}"], .lab-worker[aria-label="${name}"]`),
  ]);
  const jobs = changed.filter((part) => part.hasAttribute("data-state"));
  const subjects = [...named.filter((part) => jobs.includes(part)), ...changed, ...named];

  const room = guide.getBoundingClientRect().top - 2 * MARGIN;
  let [top, bottom] = [Infinity, -Infinity];
  let hasMoreBelow = false;
  for (const subject of subjects) {
    // A job is shown with its lane, which does not slide as the job does.
    const track = subject.closest(".lab-track");
    const box = (track && track.clientHeight <= room ? track : subject).getBoundingClientRect();
    const [from, to] = [Math.min(top, box.top), Math.max(bottom, box.bottom)];
    if (top === Infinity || to - from <= room) [top, bottom] = [from, to];
    else if (box.bottom > bottom) hasMoreBelow = true;
  }
  if (top === Infinity) return;
  const distance = hasMoreBelow ? top - MARGIN : Math.min(top - MARGIN, Math.max(0, bottom - MARGIN - room));
  scrollBy({ top: distance, behavior: matchMedia("(prefers-reduced-motion: reduce)").matches ? "instant" : "smooth" });
}
