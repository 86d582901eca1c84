import { createRequire } from "node:module";

const leases = createRequire(import.meta.url)("../dist/worker/leases.js");

/**
 * Makes workers hear of a cancel soon, until the test ends. A short lease would too, but it expires on a machine that
 * stalls, and a cancel then takes the job from its worker.
 */
export function frequentHeartbeats(context) {
  const { MAX_INTERVAL_MS, MIN_TRY_MS } = leases;
  Object.assign(leases, { MAX_INTERVAL_MS: 100, MIN_TRY_MS: 60_000 });
  context?.after(() => Object.assign(leases, { MAX_INTERVAL_MS, MIN_TRY_MS }));
}
