// Writes to stderr without blocking, where the system allows that. A blocked write would stop the event loop. In
// another thread it would prevent the exit, because Node.js waits for all its threads.
//
// process.stderr cannot be used. It blocks on a terminal, and on a pipe once a program has inherited that pipe.
// Otherwise it buffers without a limit, and keeps the process alive until all is read.

import { fstatSync, readFileSync, writeSync } from "node:fs";
import { Socket } from "node:net";
import { isatty, WriteStream } from "node:tty";
import { isMainThread } from "node:worker_threads";

const stderr = 2;
const nonBlockingFlag = 0o4000; // O_NONBLOCK of Linux

/** An internal object of the streams of Node.js. No public function changes whether a descriptor blocks. */
interface Handle {
  setBlocking?(blocks: boolean): void;
}

let stream: { _handle?: Handle } | undefined;

/** The result has no handle where writes cannot be kept from blocking: for a file on a disk, on Windows, and in Bun. */
function openStream(): object {
  if (process.platform === "win32" || process.versions.bun) return {};
  if (isMainThread) return process.stderr;
  if (isatty(stderr)) return new WriteStream(stderr);
  const kind = fstatSync(stderr);
  return kind.isFIFO() || kind.isSocket() ? new Socket({ fd: stderr, readable: false }) : {};
}

/** Reports whether a write would block. It is checked each time, because other processes can change that mode. */
function isBlocking(): boolean {
  try {
    const flags = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${stderr}`, "latin1"))?.[1] ?? "0";
    return (Number.parseInt(flags, 8) & nonBlockingFlag) === 0;
  } catch {
    return isatty(stderr); // without /proc, assume the mode that Node.js chooses
  }
}

/**
 * @internal Writes what stderr takes now, and returns the number of these bytes: 0 if it is full. It throws if stderr
 * is broken, as a closed pipe is.
 */
export function writeNow(bytes: Uint8Array): number {
  stream ??= openStream();
  const handle = stream._handle && isBlocking() ? stream._handle : undefined;
  handle?.setBlocking?.(false);
  try {
    return writeSync(stderr, bytes);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return 0;
    throw error;
  } finally {
    handle?.setBlocking?.(true); // a program that has inherited stderr relies on it
  }
}
