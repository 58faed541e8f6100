// A tiny program that runs after a worker's process has ended, in whatever way. It ends the child processes that
// handlers have left behind, so that they do not run beside the next attempts of their jobs. Its arguments are
// their pids. A shell that waits beside the worker starts it: see ../programs.ts.

import { endProcesses, withDescendants } from "../process-tree.js";

void endProcesses(withDescendants(process.argv.slice(1).map(Number)));
