// A service with Type=notify learns from environment variables where to report to systemd, and how often. The main
// thread reads them here, and thread/notifier.ts sends the reports. The variables are then removed, so that
// programs that handlers start do not report in the worker's name. Their values are remembered for later workers of
// the process.

/** What systemd asks of the process. */
export interface Systemd {
  socket: string;
  /** systemd ends the process after so many milliseconds without a message. 0 means that there is no watchdog. */
  watchdog: number;
}

let taken: Systemd | undefined;

/** Returns systemd's settings, if there are any, and removes their variables from the environment. */
export function takeSystemd(): Systemd | undefined {
  const { NOTIFY_SOCKET: socket, WATCHDOG_USEC: usec, WATCHDOG_PID: pid } = process.env;
  if (!socket) return taken;
  for (const name of ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"]) delete process.env[name];
  const isOwn = !pid || pid === String(process.pid);
  taken = { socket, watchdog: isOwn && Number(usec) > 0 ? Number(usec) / 1000 : 0 };
  return taken;
}
