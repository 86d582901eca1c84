// A job's log. Only new text is fetched, and the view follows it unless the reader has scrolled up.

import { api } from "./api.js";
import { download, find, messageOf, onClick } from "./dom.js";

const MAX_CHARACTERS = 200_000;

/** @param {HTMLElement} card */
function follow(card) {
  const { path = "" } = card.dataset;
  const view = find("pre", HTMLElement, card);
  const shown = view.appendChild(new Text());
  const emptyMessage = view.dataset.empty;
  let offset = 0;
  let isLoading = false;

  /** @param {string} text */
  function append(text) {
    const isSelected = getSelection()?.type === "Range" && getSelection()?.containsNode(shown, true);
    const isFollowing = view.scrollHeight - view.scrollTop - view.clientHeight < 8 && !isSelected;
    shown.appendData(text);
    find("button", HTMLElement, card).hidden = false;
    if (!isFollowing) return;
    if (shown.length > MAX_CHARACTERS) {
      shown.deleteData(0, shown.length - MAX_CHARACTERS);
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
