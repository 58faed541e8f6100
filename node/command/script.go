package command

import (
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/child"
)

// explainStart puts the fault of a script before err, if the script has a fault that prevents its start.
// It reads the script each time, because a deployment can replace the file while the node runs.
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
