// A process can have two copies of this package, such as the ES module and the CommonJS build.

/** Makes `instanceof` true also for the objects of another copy. The names survive a minifier as keys. */
export function brand(classes: Record<string, { prototype: object }>): void {
  for (const [name, Class] of Object.entries(classes)) {
    const mark = Symbol.for(`@kelpiehq/client ${name}`);
    Object.defineProperty(Class.prototype, mark, { value: true });
    Object.defineProperty(Class, Symbol.hasInstance, {
      value(this: object, value: unknown): boolean {
        if (this !== Class) return Function.prototype[Symbol.hasInstance].call(this, value); // a subclass
        return typeof value === "object" && value !== null && mark in value;
      },
    });
  }
}
