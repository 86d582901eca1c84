// Shows what a move changed: jobs slide from their old position, and flash when their state is new.

const SLIDE = { duration: 350, easing: "ease-out" };
const FLASH = { duration: 1100, easing: "ease-in" };

/**
 * @param {HTMLElement} board
 * @param {() => void} change
 */
export function withMotion(board, change) {
  const before = measure(board);
  change();
  if (matchMedia("(prefers-reduced-motion: reduce)").matches) return;
  for (const [key, { card, state, x, y }] of measure(board)) {
    // A delivered job comes from its outbox row.
    const old = before.get(key) ?? before.get(`row ${card.dataset.job}`);
    if (!old) card.animate({ scale: [0.85, 1] }, SLIDE);
    else if (old.x !== x || old.y !== y) card.animate({ translate: [`${old.x - x}px ${old.y - y}px`, "0 0"] }, SLIDE);
    if (old?.state !== state) card.animate({ boxShadow: ["0 0 0 3px var(--fill)", "0 0 0 3px transparent"] }, FLASH);
  }
}

/** @param {HTMLElement} board */
function measure(board) {
  const origin = board.getBoundingClientRect();
  const cards = [...board.querySelectorAll("[data-state]")].filter((card) => card instanceof HTMLElement);
  return new Map(
    cards.map((card) => {
      const { job, row, state } = card.dataset;
      const { x, y } = card.getBoundingClientRect();
      return [job ?? `row ${row}`, { card, state, x: x - origin.x, y: y - origin.y }];
    }),
  );
}
