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

// BadSettings are the reasons why a node would not start.
type BadSettings []config.Fault

// Error leaves out the lines, which are not those of the operator's file.
func (b BadSettings) Error() string {
	return strings.Join(view.Map(b, func(f config.Fault) string { return f.Fault }), "\n")
}

// CheckSettings asks the program of a host whether its node would start with a file.
func (o *Operator) CheckSettings(ctx context.Context, host string, f plan.File) error {
	if f.Text != "" {
		if err := o.host(host).Upload(ctx, strings.NewReader(f.Text), f.Path); err != nil {
			return err
		}
		defer o.Call(ctx, host, nil, "rm", f.Path) // else the next boot deletes it
	}
	var answer bytes.Buffer
	err := o.Call(ctx, host, &answer, scripts.CheckConfig, "--json", f.Path)
	var faults BadSettings
	if json.Unmarshal(answer.Bytes(), &faults) == nil && len(faults) > 0 {
		return faults
	}
	return err
}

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

// reload returns the steps of a restart, unless the node answers that all its settings are in force.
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
