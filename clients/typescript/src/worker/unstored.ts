// The placeholder for a result of `once` that could not be stored.
//
// Suppose `once("pay", charge)` returns a response of 1 MiB, which is over the limit of 64 KiB. The first attempt
// gets the response, but the job stores only that `charge` has run. A retry must not charge again, so its `once`
// returns a placeholder. The handler may ignore the placeholder or pass it on. Using it, as in `response.id`,
// makes the job dead, because the handler would continue with a wrong value.
//
// The placeholder is a Proxy. A Proxy cannot trap ===, typeof, instanceof or a test for truth, so these uses go
// unnoticed.

const inspect = Symbol.for("nodejs.util.inspect.custom");
/** The symbols that JavaScript reads to convert a value to a primitive, or to iterate over it. */
const symbolsOfUses: symbol[] = [Symbol.toPrimitive, Symbol.iterator, Symbol.asyncIterator];
let isProbing = false;

/**
 * @internal Returns the placeholder for the `once` with this name. Any use of the placeholder calls `refuse` with
 * the error message for the job, and `refuse` must throw. `console.log` can still print the placeholder.
 */
export function placeholder(name: string, refuse: (why: string) => never): unknown {
  const use = (): never => {
    if (isProbing) throw new TypeError(`it contains the result of once ${name}, which was not stored`);
    const cause = `the handler uses the result of once ${name}, which was too large or not JSON and so was not stored`;
    const remedy = "to let this job go on, save a value under that name before the once";
    return refuse(`${cause}: return a small JSON value, such as a key; ${remedy}`);
  };
  // The target is a class, because a Proxy can trap a call or `new` only if its target is a function.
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

/**
 * @internal Calls the synchronous function `f`. Meanwhile, using a placeholder throws a plain TypeError and does
 * not make the job dead. `once` needs that to find out whether a result can be encoded.
 */
export function probing<T>(f: () => T): T {
  isProbing = true;
  try {
    return f();
  } finally {
    isProbing = false;
  }
}

/**
 * Reports whether reading this property counts as using the value. "then" does not count, because `await` reads it
 * from every value. Neither do most symbols, because libraries probe any value for their own symbols.
 */
function isUse(key: string | symbol): boolean {
  return typeof key === "symbol" ? symbolsOfUses.includes(key) : key !== "then";
}
