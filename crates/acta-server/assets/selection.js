// Row selection on the job list. A row's `data-select` lists the bulk routes that suit its job.

import { count, find } from "./dom.js";

const bar = document.querySelector("#selection");

const boxes = () => [...document.querySelectorAll("input")].filter((input) => "select" in input.dataset);

export const selectedIds = () => boxes().flatMap((box) => (box.checked ? [box.value] : []));

export function clearSelection() {
  for (const box of boxes()) box.checked = false;
  update();
}

function update() {
  if (!(bar instanceof HTMLElement)) return;
  const chosen = boxes().filter((box) => box.checked);
  const all = document.querySelector("#select-all");
  if (all instanceof HTMLInputElement) {
    all.checked = chosen.length > 0 && chosen.length === boxes().length;
    all.indeterminate = chosen.length > 0 && !all.checked;
  }
  bar.hidden = chosen.length === 0;
  const [label, text] = [find("strong", HTMLElement, bar), `${count(chosen.length, "job")} selected`];
  if (label.textContent !== text) label.textContent = text;
}

/** The buttons change only with the selection, so that a refresh cannot move them. */
function offerActions() {
  const routes = new Set(boxes().flatMap((box) => (box.checked ? (box.dataset.select ?? "").split(" ") : [])));
  for (const button of bar?.querySelectorAll("button") ?? []) {
    button.hidden = !routes.has(button.dataset.post?.split("/").at(-1) ?? "");
  }
}

document.addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLInputElement && target.closest(".select"))) return;
  if (target.id === "select-all") for (const box of boxes()) box.checked = target.checked;
  offerActions();
  update();
});
document.addEventListener("refreshed", update);
