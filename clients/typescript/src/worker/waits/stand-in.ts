// Guards the parts of a replayed error that could not be rebuilt. A handler that uses one would take another path.

import { isPeeking } from "../../model/thrown.js";

/** Fails the job and throws. It returns only after the run has ended, when nothing depends on the error any more. */
export type Halt = (why: string) => void;

const UNSAVED = Symbol("not saved");
const classNames = new WeakMap<object, string>();

/** Stands for an error whose class is not declared. It has the saved data, but a test of its class halts the run. */
export function standInFor(error: object, className: string, halt: () => void): object {
  const standIn = new Proxy(error, {
    getPrototypeOf(target) {
      if (!isPeeking()) halt();
      return Reflect.getPrototypeOf(target);
    },
    get(target, key) {
      if (key === "constructor" && !isPeeking()) halt();
      return Reflect.get(target, key) as unknown;
    },
  });
  classNames.set(standIn, className);
  return standIn;
}

/** The class that an error stands for, if it is a stand-in. */
export function originalOf(error: object): { name: string; isBase: false } | undefined {
  const name = classNames.get(error);
  return name === undefined ? undefined : { name, isBase: false };
}

/** Defines a property that was not saved. A method of the error's class works, unless it needs a private field. */
export function guard(error: object, key: string | symbol, enumerable: boolean, halt: () => void): void {
  const method = methodOf(error, key);
  const call = (...parameters: unknown[]) => {
    try {
      return method?.apply(error, parameters);
    } catch (thrown) {
      if (thrown instanceof TypeError && !isPeeking()) halt();
      throw thrown;
    }
  };
  const get = () => {
    if (method) return call;
    // If the error is saved again, as that of a step around its own, this property must stay unsaved.
    if (isPeeking()) return UNSAVED;
    return halt();
  };
  const set = (value: unknown) => Object.defineProperty(error, key, { value, enumerable, writable: true });
  Object.defineProperty(error, key, { get, set, enumerable, configurable: true });
}

function methodOf(error: object, key: string | symbol): ((...parameters: unknown[]) => unknown) | undefined {
  for (let holder = Reflect.getPrototypeOf(error); holder; holder = Reflect.getPrototypeOf(holder)) {
    const value: unknown = Reflect.getOwnPropertyDescriptor(holder, key)?.value;
    if (typeof value === "function") return value as () => unknown;
  }
  return undefined;
}
