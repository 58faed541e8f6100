// Keeps `instanceof` working when a process has loaded two copies of this package, such as the ES module and the
// CommonJS build. Each copy has its own classes. Without help, a worker from one copy would not recognize a Discard
// that a handler has imported from the other copy, and would retry the job. So the classes of errors and
// definitions get a mark from the global symbol registry, and `instanceof` looks for that mark.

/** Marks the classes. They are passed as an object, because a minifier keeps keys but renames classes. */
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
