/** Returns the path of the program `kelpie`. It throws if the package for this platform is not installed. */
export function binaryPath(): string;
