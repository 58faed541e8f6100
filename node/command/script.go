package command

import (
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/child"
)

// If a script cannot be started, the system's error often misleads: it says "no such file" when only the
// interpreter in the first line is missing. So after a failure the handler examines the script, and puts the real
// cause at the start of the job's error.

// explainStart adds to err what is wrong with the script, if anything prevents its start. It reads the script each
// time, because a deployment can replace the file while the node runs.
func (h *Handler) explainStart(err error) error {
	if fault := child.CheckScript(h.path, h.dir, h.env); fault != nil {
		return fmt.Errorf("%v (%w)", fault, err)
	}
	return err
}

// explainExit is explainStart for the outcome of a program. With "#!/usr/bin/env python3" the system
// starts env successfully, so a missing Python shows only as an exit code.
func (h *Handler) explainExit(outcome error) error {
	if _, hasFailed := errors.AsType[*exitError](outcome); hasFailed {
		return h.explainStart(outcome)
	}
	return outcome
}
