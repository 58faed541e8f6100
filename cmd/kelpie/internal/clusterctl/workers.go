package clusterctl

import (
	"cmp"
	"io"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// printWorkers prints the second table of "kelpie nodes", which lists the pull workers. These are programs that get
// their jobs from a node over HTTP, such as Python and TypeScript workers, so the table of nodes does not show
// them. With --json it prints nothing, because the JSON of each node already includes its pull workers.
func printWorkers(out *cli.Output, workers []view.PullWorker) error {
	if len(workers) == 0 || out.JSON {
		return nil
	}
	err := out.Print("\n")
	l := out.Listing("PULL WORKER", "HOST", "BUSY", "LAST CALL", "QUEUES", "KINDS")
	for _, w := range workers {
		busy := strconv.Itoa(w.Busy)
		if w.Slots > 0 {
			busy += "/" + strconv.Itoa(w.Slots)
		}
		age := cli.FormatDuration(w.LastCallAge().Round(time.Second)) + " ago"
		_ = l.Add(w, w.Name, w.Host, busy, age, w.QueuesText(), w.KindsText()) // End returns the error
	}
	return cmp.Or(err, l.End(io.Discard, ""))
}
