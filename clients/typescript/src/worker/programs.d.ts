// What threads and child processes run, as source text, which survives any bundler. scripts/bundling.mjs generates it.

export const STANDBY_THREAD: string;
export const HEALTH_THREAD: string;
export const CHILD_PROCESS: string;
