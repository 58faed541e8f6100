/** What systemd asks of the process. */
export interface Systemd {
  socket: string;
  /** It ends the process after so many milliseconds without a message. 0: never. */
  watchdog: number;
}

let taken: Systemd | undefined;

/** Takes the variables of systemd out of the environment, where the programs of handlers would find them. */
export function takeSystemd(): Systemd | undefined {
  const { NOTIFY_SOCKET: socket, WATCHDOG_USEC: usec, WATCHDOG_PID: pid } = process.env;
  if (!socket) return taken;
  for (const name of ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"]) delete process.env[name];
  const isOwn = !pid || pid === String(process.pid);
  taken = { socket, watchdog: isOwn && Number(usec) > 0 ? Number(usec) / 1000 : 0 };
  return taken;
}
