// What several copies of the package in one process have in common. Bundles, monorepos and hot reloads all make copies.
// Those can be of different versions, so a value that changes its shape needs a new name.

const keyOf = (name: string) => Symbol.for(`acta-client.${name}`);

/** The process's one value of this name. */
export function shared<Value>(name: string, make: () => Value): Value {
  return ((globalThis as Record<symbol, Value | undefined>)[keyOf(name)] ??= make());
}

/** Makes `instanceof` accept the instances of other copies. The keys name the classes, because a minifier renames those. */
export function brand(classes: Record<string, { prototype: object }>): void {
  for (const [name, type] of Object.entries(classes)) {
    Object.defineProperty(type.prototype, keyOf(name), { value: true });
    Object.defineProperty(type, Symbol.hasInstance, {
      value(this: unknown, value: unknown) {
        // An application's subclass inherits this method.
        return this === type ? hasBrand(value, name) : Function.prototype[Symbol.hasInstance].call(this, value);
      },
    });
  }
}

export function hasBrand(value: unknown, name: string): boolean {
  return typeof value === "object" && value !== null && keyOf(name) in value;
}
