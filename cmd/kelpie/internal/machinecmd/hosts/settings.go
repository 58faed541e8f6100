package hosts

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// New settings reach a node in three steps: its host checks them, the file is replaced, and the node reloads it.
// The check runs on the host, because the answer depends on the release, the secrets and the programs that are
// installed there.

// BadSettings lists the faults in its settings that would keep a node from starting.
type BadSettings []config.Fault

// Error leaves out the line numbers, because they refer to the file on the host and not to the file that the
// operator wrote.
func (b BadSettings) Error() string {
	return strings.Join(view.Map(b, func(f config.Fault) string { return f.Fault }), "\n")
}

// CheckSettings asks the program kelpie on a host whether a node would start with the settings in f. If f.Text is
// empty, it checks the file that is already at f.Path. Faults in the settings are returned as BadSettings.
func (o *Operator) CheckSettings(ctx context.Context, host string, f plan.File) error {
	if f.Text != "" {
		if err := o.host(host).Upload(ctx, strings.NewReader(f.Text), f.Path); err != nil {
			return err
		}
		defer o.Call(ctx, host, nil, "rm", f.Path) // if this fails, the next boot deletes the file
	}
	var answer bytes.Buffer
	err := o.Call(ctx, host, &answer, scripts.CheckConfig, "--json", f.Path)
	var faults BadSettings
	if json.Unmarshal(answer.Bytes(), &faults) == nil && len(faults) > 0 {
		return faults
	}
	return err
}

// write replaces a file on a host atomically. If f.Before is set and the file no longer has that content, write
// fails, so that it does not overwrite an edit made since the plan.
func (o *Operator) write(ctx context.Context, host string, f plan.File) error {
	if f.Before != "" {
		var present strings.Builder
		if err := o.Call(ctx, host, &present, "cat", f.Path); err != nil {
			return err
		}
		if present.String() != f.Before {
			return errors.New("somebody has just edited " + f.Path)
		}
	}
	if err := o.host(host).Upload(ctx, strings.NewReader(f.Text), f.Path+".new"); err != nil {
		return err
	}
	return o.host(host).Run(ctx, asStep(remote.Quote(scripts.ReplaceFile, f.Path)), nil, nil)
}

// reload tells the node of a host to read its settings again. Unless the node answers that all of them are in
// force, reload returns the steps that restart the node.
func (o *Operator) reload(ctx context.Context, s plan.Step) ([]plan.Step, error) {
	var answer bytes.Buffer
	if err := o.Call(ctx, s.Host, &answer, "kelpie", "machines", "reload"); remote.IsLost(err) || ctx.Err() != nil {
		return nil, err
	}
	var result config.Reloaded
	if json.Unmarshal(answer.Bytes(), &result) == nil && result.IsComplete {
		return nil, nil
	}
	return s.Otherwise, nil
}
