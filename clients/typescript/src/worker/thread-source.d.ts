// A worker starts threads and a helper process, which need code of their own. If that code were in separate files,
// an application's bundler would leave them behind. So scripts/build.mjs bundles three files of thread/, each with
// its imports, into strings, and writes this module. Only its types exist before the build.

/** The code of thread/main.ts: the background thread that talks to the nodes. */
export declare const threadSource: string;
/** The code of thread/handler.ts: a thread for a CPU-bound handler. */
export declare const handlerSource: string;
/** The code of thread/reaper.ts: the program that cleans up after a dead worker. */
export declare const reaperSource: string;
