// A worker's module can be the whole program, as in a bundle. A child then runs that program up to the worker's `run`.

import { shared } from "./copies.js";

interface Program {
  /** Set in such a child. It gets each worker that the program runs, and returns whether that run must not begin. */
  intercept?: (worker: unknown) => boolean;
  /** Whether the child is repeating the program's start. */
  isStarting?: boolean;
}

export const program = shared<Program>("program", () => ({}));
