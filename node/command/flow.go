package command

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// In a flow (a graph of steps), a job can read the results of earlier steps, and can add jobs to a step. An
// external program cannot call Kelpie's Go functions for that, so it uses two files. Before the program starts, the
// node writes the results of the earlier steps to $KELPIE_INPUTS. After the program has exited with 0, the node
// reads the jobs to add from $KELPIE_ADD.

// prepareFlow creates the files that the job's step needs, and returns the environment variables for a job in a
// flow. After an error the program must not start, because it would mistake a missing or incomplete file for an
// empty list.
func (f *reportFiles) prepareFlow(ctx context.Context, job *queue.Info) (env []string, err error) {
	if job.Flow == "" {
		return nil, nil
	}
	env = []string{"KELPIE_FLOW=" + job.Flow, "KELPIE_STEP=" + job.Step}
	mark := jobrun.MarkOf(job)
	if f == noReportFiles && (mark.Inputs || len(mark.AddsTo) > 0) {
		return nil, errors.New("$KELPIE_INPUTS and $KELPIE_ADD cannot be made: set TMPDIR of the node to a writable folder")
	}
	if f == noReportFiles && jobrun.IsInput(job) {
		return nil, errors.New("a step reads the result, but $KELPIE_RESULT cannot be made: set TMPDIR of the node to a writable folder")
	}
	if mark.Inputs {
		path := f.dir + "/inputs"
		if err := writeInputs(ctx, path, job); err != nil {
			return nil, fmt.Errorf("$KELPIE_INPUTS cannot be made: %w", err)
		}
		env = append(env, "KELPIE_INPUTS="+path)
	}
	if len(mark.AddsTo) > 0 {
		f.add = f.dir + "/add"
		if err := os.WriteFile(f.add, nil, 0o600); err != nil {
			return nil, fmt.Errorf("$KELPIE_ADD cannot be made: %w", err)
		}
		env = append(env, "KELPIE_ADD="+f.add)
	}
	return env, nil
}

// writeInputs writes one line of JSON for each input of the job. It reads the inputs from Redis page by page, so
// that only one page is in memory.
func writeInputs(ctx context.Context, path string, job *queue.Info) (err error) {
	var file *os.File // stays open while Redis is read
	err = withFreeFiles(func() (err error) {
		file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	w := bufio.NewWriter(file)
	lines := json.NewEncoder(w) // removes the line breaks within a result, so that each input is one line
	lines.SetEscapeHTML(false)
	for in, err := range flows.AllInputs(ctx, job, "") {
		if err == nil {
			err = lines.Encode(view.FlowJobOf(in))
		}
		if err != nil {
			return err
		}
	}
	return w.Flush()
}

// takeAdded reads the jobs that the program has written to $KELPIE_ADD, and adds them to the job's flow.
func (f *reportFiles) takeAdded(job *queue.Info) error {
	if f.add == "" {
		return nil
	}
	file, err := openRegular(f.add)
	if err == nil {
		defer file.Close()
		err = input.ReadAdded(file, job)
	}
	if err != nil {
		return fmt.Errorf("exit 0, but $KELPIE_ADD cannot be read: %w", err)
	}
	return nil
}
