// The entry point of every page, and the controls in the sidebar.

import "./actions.js";
import "./editor.js";
import "./filters.js";
import "./forms.js";
import "./json-view.js";
import "./log.js";
import "./stream.js";
import { api } from "./api.js";
import { find, onClick } from "./dom.js";
import { localiseTimes } from "./times.js";

localiseTimes(document);

// A wide workflow opens at the page's own job.
const current = document.querySelector(".graph [aria-current]");
const scroller = current?.closest(".scroll");
if (current && scroller) {
  const [box, view] = [current.getBoundingClientRect(), scroller.getBoundingClientRect()];
  if (box.right > view.right) scroller.scrollLeft += box.left + box.width / 2 - (view.left + view.width / 2);
}

onClick("#theme-toggle", () => {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("acta-theme", dataset.theme);
});

onClick("#sign-out", async () => {
  await api("DELETE", "/session");
  location.reload();
});

document.addEventListener("keydown", (event) => {
  const isTyping = document.activeElement?.closest("input, textarea, select, dialog");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || isTyping) return;
  event.preventDefault();
  find("#search", HTMLInputElement).focus();
});
