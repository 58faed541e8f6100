import { Logger } from "@nestjs/common";

/** A mistake in the settings or in the code. A restart does not mend it. */
export class SetupError extends Error {}

/** Sets up a client or a worker. These throw if an option or a KELPIE_ variable is wrong. */
export function setUp<T>(create: () => T): T {
  try {
    return create();
  } catch (cause) {
    throw new SetupError((cause as Error).message, { cause });
  }
}

/** Ends a program that has failed. systemd does not restart it after the exit code 78. */
export function exit(error: unknown): never {
  const isSetup = error instanceof SetupError;
  Logger.error(isSetup ? error.message : error);
  process.exit(isSetup ? 78 : 1);
}
