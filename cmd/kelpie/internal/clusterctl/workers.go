package clusterctl

import (
	"cmp"
	"io"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// printWorkers adds the table of pull workers to that of the nodes. The JSON has them in the nodes.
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
