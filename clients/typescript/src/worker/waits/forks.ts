// Finds parallel branches that share a name. A branch has no identity, so this goes by each call's async stack.

import { type Place, placeOfCaller } from "./async-stack.js";
import type { Races } from "./races.js";

/** A call of `Promise.all`, `allSettled` or `any`. */
interface Fork {
  /** The places in the code that await it. They tell it from most of the forks before it. */
  site: string;
  /** The branch that has used each name. */
  users: Map<string, number>;
  /** The fork that each branch is in. */
  inner: Map<number, Fork>;
}

/** The calls inside one step, or outside all steps. */
interface Scope {
  /** How many have begun late. */
  lateCalls: number;
  /** Whether one has been stray. Each later call that is detached may then belong to the same branch. */
  hasStray: boolean;
  /** The last call of each name, with the number of late calls before it. */
  last: Map<string, { isDetached: boolean; lateCalls: number }>;
}

interface Use {
  /** Whether a parallel branch has used the name, or may have. */
  isShared: boolean;
  /** Whether the call may follow own work in a branch that the handler is not awaiting. No call of its name may follow. */
  isStray: boolean;
}

export class Forks {
  /** The outermost fork inside each step, or outside all steps. */
  readonly #outermost = new Map<string | undefined, Fork>();
  readonly #scopes = new Map<string | undefined, Scope>();

  constructor(private readonly races: Races) {}

  /** Notes that the calling code uses a name inside the step `outer`. With `mayBeDetached`, it need not have a branch. */
  use(outer: string | undefined, name: string, mayBeDetached = false): Use {
    const place = placeOfCaller();
    const isDetached = place.isDetached && !mayBeDetached;
    const scope = this.#scopeOf(outer);
    const isShared = this.#isUnordered(scope, name, isDetached) || this.#isInOtherBranch(outer, name, place.branches);
    scope.hasStray ||= isDetached && this.races.isLate;
    return { isShared, isStray: isDetached && scope.hasStray };
  }

  /** Notes that this run has come to a call or wait, which may have been stray in the run that made it. */
  recall(outer: string | undefined, key: string | undefined): void {
    this.#scopeOf(outer).hasStray ||= this.races.wasStray(key);
  }

  forgetInside(outer: string): void {
    this.#outermost.delete(outer);
    this.#scopes.delete(outer);
  }

  #scopeOf(outer: string | undefined): Scope {
    const scope: Scope = this.#scopes.get(outer) ?? { lateCalls: 0, hasStray: false, last: new Map() };
    this.#scopes.set(outer, scope);
    return scope;
  }

  /** Whether this call or the name's previous one is detached, and the handler's own work may have set their order. */
  #isUnordered(scope: Scope, name: string, isDetached: boolean): boolean {
    const previous = scope.last.get(name);
    // A late start of the previous call counts too: behind a limiter, the next one begins right after its return.
    scope.last.set(name, { isDetached, lateCalls: scope.lateCalls });
    if (this.races.isLate) scope.lateCalls++;
    return previous !== undefined && (isDetached || previous.isDetached) && scope.lateCalls > previous.lateCalls;
  }

  #isInOtherBranch(outer: string | undefined, name: string, branches: Place["branches"]): boolean {
    let forks: Map<unknown, Fork> = this.#outermost;
    let key: unknown = outer;
    for (const { site, index } of branches) {
      let fork = forks.get(key);
      if (fork?.site !== site) forks.set(key, (fork = { site, users: new Map(), inner: new Map() }));
      if ((fork.users.get(name) ?? index) !== index) return true;
      fork.users.set(name, index);
      [forks, key] = [fork.inner, index];
    }
    // The caller no longer awaits the fork that it was in. The next one may have a name at another index.
    forks.delete(key);
    return false;
  }
}
