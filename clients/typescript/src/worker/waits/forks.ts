// Finds parallel branches that share a name. A branch has no identity, but V8's async stack trace shows its index in
// `Promise.all`, `allSettled` or `any`, from its first `await` on.

/** A call of such a combinator. */
interface Fork {
  /** The places in the code that await it. They tell it from most of the forks before it. */
  site: string;
  /** The branch that has used each name. */
  users: Map<string, number>;
  /** The fork that each branch is in. */
  inner: Map<number, Fork>;
}

export class Forks {
  /** The outermost fork inside each step, or outside all steps. */
  readonly #outermost = new Map<string | undefined, Fork>();

  /** Notes that the calling code uses a name inside the step `outer`. Returns whether a parallel branch has used it. */
  isShared(outer: string | undefined, name: string): boolean {
    let forks: Map<unknown, Fork> = this.#outermost;
    let key: unknown = outer;
    for (const { site, index } of branchesOfCaller()) {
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

  forgetInside(outer: string): void {
    this.#outermost.delete(outer);
  }
}

/** Outermost first. */
function branchesOfCaller(): { site: string; index: number }[] {
  const branches = [];
  let site = "";
  for (const frame of stackFrames().reverse()) {
    if (!frame.isAsync()) break;
    const index = frame.getPromiseIndex();
    if (index === null) site += ` ${frame.getPosition()}`;
    else branches.push({ site, index });
  }
  return branches;
}

/** Empty if `Error` is frozen. */
function stackFrames(): NodeJS.CallSite[] {
  const before = ["prepareStackTrace", "stackTraceLimit"].map((name): [string, unknown] => [
    name,
    Reflect.get(Error, name),
  ]);
  Reflect.set(Error, "prepareStackTrace", (_: Error, frames: NodeJS.CallSite[]) => frames);
  Reflect.set(Error, "stackTraceLimit", Infinity);
  try {
    const stack: unknown = new Error().stack;
    return Array.isArray(stack) ? (stack as NodeJS.CallSite[]) : [];
  } finally {
    for (const [name, value] of before) Reflect.set(Error, name, value);
  }
}
