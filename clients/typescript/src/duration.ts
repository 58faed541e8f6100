// Users give timeouts and delays as milliseconds or as text such as "1h30m". This file parses them, and writes them
// for Kelpie's API and for messages. It also has timers that accept any such duration, because a plain setTimeout
// fires at once if it is given more than 24 days.

/** A number of milliseconds, or a string such as "250ms", "90s", "1h30m" or "2d". */
export type Duration = number | string;

const units: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const part = /(\d+(?:\.\d+)?)(ms|[smhd])/g;
const whole = new RegExp(`^-?(?:${part.source})+$`);
const longestDelay = 100 * 365 * 86_400_000; // 100 years, the most that a node accepts
const longestTimer = 2 ** 31 - 1; // setTimeout fires at once for a longer time

/** Returns a duration in milliseconds. A negative duration counts as 0. `name` is the option's name for the error. */
export function millis(name: string, duration: Duration): number {
  let ms = typeof duration === "number" ? duration : Number.NaN;
  if (typeof duration === "string" && whole.test(duration)) {
    ms = 0;
    for (const [, count, unit] of duration.matchAll(part)) ms += Number(count) * (units[unit as string] as number);
    if (duration.startsWith("-")) ms = -ms;
  }
  if (Number.isNaN(ms)) {
    throw new TypeError(`${name} ${String(duration)}: must be milliseconds, or a text such as "90s" or "1h30m"`);
  }
  return Math.max(ms, 0);
}

/** Returns a duration as the API takes it. */
export function durationText(name: string, duration: Duration): string {
  return `${Math.ceil(Math.min(millis(name, duration), longestDelay))}ms`;
}

/** Like setTimeout, but a time of more than 24 days is shortened to that limit instead of firing at once. */
export function after(ms: number, f: () => void): ReturnType<typeof setTimeout> {
  return setTimeout(f, Math.min(Math.max(ms, 0), longestTimer)); // Node warns of a negative time
}

/** Waits, and throws the reason of the signal as soon as that aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const abort = (): void => {
      clearTimeout(timer);
      reject(signal?.reason);
    };
    const timer = after(ms, () => {
      signal?.removeEventListener("abort", abort);
      resolve();
    });
    signal?.addEventListener("abort", abort, { once: true });
  });
}

/** Returns milliseconds as people write them in a message: "250 ms" or "25 s". */
export function durationWords(ms: number): string {
  return ms < 1000 ? `${Math.round(ms)} ms` : `${Math.round(ms / 100) / 10} s`;
}
