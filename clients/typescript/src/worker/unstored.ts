// The placeholder for a result of once that could not be stored. A handler may pass it on, or ignore it.
// Each use of it makes the job dead, since the handler would go on with a wrong value. JavaScript cannot
// trap ===, typeof, instanceof, or a test for truth.

const inspect = Symbol.for("nodejs.util.inspect.custom");
const symbolsOfUses: symbol[] = [Symbol.toPrimitive, Symbol.iterator, Symbol.asyncIterator];
let isProbing = false;

/** @internal `refuse` gets the error of the job, and throws it. */
export function placeholder(name: string, refuse: (why: string) => never): unknown {
  const use = (): never => {
    if (isProbing) throw new TypeError(`it contains the result of once ${name}, which was not stored`);
    const cause = `the handler uses the result of once ${name}, which was too large or not JSON and so was not stored`;
    const remedy = "to let this job go on, save a value under that name before the once";
    return refuse(`${cause}: return a small JSON value, such as a key; ${remedy}`);
  };
  // Only the proxy of a function can trap a call.
  const target = Object.assign(class {}, { [inspect]: () => `[the result of once ${name}, which was not stored]` });
  return new Proxy(target, {
    get: (_, key) => (isUse(key) ? use() : Reflect.get(target, key)),
    has: (_, key) => isUse(key) && use(),
    set: use,
    apply: use,
    construct: use,
    ownKeys: use,
    defineProperty: use,
    deleteProperty: use,
    getOwnPropertyDescriptor: use,
  });
}

/** @internal During this call a use throws a TypeError, and does the job no harm. */
export function probing<T>(f: () => T): T {
  isProbing = true;
  try {
    return f();
  } finally {
    isProbing = false;
  }
}

/** A promise looks for "then" in any value, and libraries look for their symbols. */
function isUse(key: string | symbol): boolean {
  return typeof key === "symbol" ? symbolsOfUses.includes(key) : key !== "then";
}
