// A job's log. Only new text is fetched, and the view follows it unless the reader has scrolled up.

import { AnsiDecoder } from "./ansi.js";
import { api } from "./api.js";
import { download, element, find, messageOf, onClick } from "./dom.js";

const MAX_CHARACTERS = 200_000;

/**
 * The runs that hold the last `length` characters.
 * @param {import("./ansi.js").Run[]} runs
 * @param {number} length
 */
function tail(runs, length) {
  let start = runs.length;
  while (start > 0 && length > 0) length -= runs[--start].text.length;
  return runs.slice(start);
}

/**
 * Removes the first `length` characters.
 * @param {Element} view
 * @param {number} length
 */
function dropStart(view, length) {
  while (length > 0 && view.firstChild) {
    const node = view.firstChild;
    const text = /** @type {Text} */ (node.firstChild ?? node);
    const dropped = Math.min(length, text.length);
    if (dropped === text.length) node.remove();
    else text.deleteData(0, dropped);
    length -= dropped;
  }
}

/** @param {HTMLElement} card */
function follow(card) {
  const { path = "" } = card.dataset;
  const view = find("pre", HTMLElement, card);
  const decoder = new AnsiDecoder();
  const emptyMessage = view.dataset.empty;
  let offset = 0;
  let shown = 0;
  let isLoading = false;

  /** @param {string} text */
  function append(text) {
    const isSelected = getSelection()?.type === "Range" && getSelection()?.containsNode(view, true);
    const isFollowing = view.scrollHeight - view.scrollTop - view.clientHeight < 8 && !isSelected;
    const runs = decoder.decode(text);
    // One character more than fits, so that the cut below is made and announced.
    for (const run of isFollowing ? tail(runs, MAX_CHARACTERS + 1) : runs) {
      view.append(run.classes ? element("span", { class: run.classes }, run.text) : run.text);
      shown += run.text.length;
    }
    find("button", HTMLElement, card).hidden = false;
    if (!isFollowing) return;
    if (shown > MAX_CHARACTERS) {
      dropStart(view, shown - MAX_CHARACTERS);
      shown = MAX_CHARACTERS;
      find("small", HTMLElement, card).hidden = false;
    }
    view.scrollTop = view.scrollHeight;
  }

  async function load() {
    if (isLoading) return;
    isLoading = true;
    try {
      const { text, next } = await api("GET", `${path}?offset=${offset}`);
      offset = next;
      view.dataset.empty = emptyMessage;
      if (text) append(text);
    } catch (error) {
      view.dataset.empty = messageOf(error);
    }
    isLoading = false;
  }

  onClick("#log button", async () => {
    download(new Blob([(await api("GET", path)).text]), `${path.split("/").at(-2)}.log`);
  });
  document.addEventListener("refreshed", load);
  load();
}

const card = document.getElementById("log");
if (card?.dataset.path) follow(card);
