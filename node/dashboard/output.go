package dashboard

import (
	"context"
	"net/http"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The output of a job is what its program or handler has printed, and it can contain the control sequences of a
// terminal. The job's page shows that output, and offers it as a download. Both remove the control sequences, so
// that the downloaded file is safe to print too.

// readOutput returns the output of a job as text without control sequences.
func readOutput(ctx context.Context, c *queue.Client, name, id string) (string, error) {
	text, err := store.Of(c).ReadOutput(ctx, name, id, store.OutputQuery{})
	return text.Displayed(), err
}

// downloadOutput sends a file that is safe to print in a terminal.
func downloadOutput(r *request) error {
	name, id := r.jobOfPath()
	if !view.MaySeeOutput(name, r.caller.Has(access.Payload)) {
		return fail(http.StatusForbidden, "You need the role payload to see the output of a crontab's line.")
	}
	text, err := readOutput(r.ctx, r.client, name, id)
	if err != nil {
		return err
	}
	if text == "" {
		return fail(http.StatusNotFound, "Job %s has no output.", id)
	}
	r.w.Header().Set("Content-Disposition", "attachment; filename=output.txt")
	r.send(http.StatusOK, "text/plain; charset=utf-8", []byte(text))
	return nil
}
