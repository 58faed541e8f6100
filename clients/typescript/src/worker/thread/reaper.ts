// A program that ends what the handlers of a dead worker have left. ../programs.ts starts it.

import { endProcesses, withDescendants } from "../process-tree.js";

void endProcesses(withDescendants(process.argv.slice(1).map(Number)));
