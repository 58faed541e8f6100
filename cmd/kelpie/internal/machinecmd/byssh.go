package machinecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
)

// When an operator runs "kelpie machines" on their own computer, the program cannot compute the status itself: that
// takes the passwords of Redis, which are on the machines. So it runs the same command on one of the machines by
// SSH, and prints the output. Without --json, it then reads the facts of all hosts (what is installed and noted
// there), to warn of things that the status does not show, such as an interrupted command or a token that only some
// hosts accept.

// showBySSH prints the status from the first of the three machines that returns it, and then the warnings about the
// hosts.
func (f *machinesFlags) showBySSH(cmd *cobra.Command) error {
	o, all, err := f.Login.Open(cmd)
	if err != nil {
		return err
	}
	defer o.Close()
	var failures error
	for _, h := range all.Servers() {
		var status strings.Builder
		err := o.Call(cmd.Context(), h.Name, &status, scripts.Status, fmt.Sprint("--json=", f.json))
		if err == nil {
			err = cli.NewOutput(cmd, false).PrintAll(status.String())
			f.warnOfHosts(cmd, o, all)
			if err != nil || !f.check {
				return err
			}
			reserve, err := o.Reserve(cmd.Context(), h.Name)
			return cmp.Or(err, f.checked(reserve.MayFail))
		}
		failures = errors.Join(failures, hosts.Explain(h.Name, err))
	}
	return cmp.Or(context.Cause(cmd.Context()), failures)
}

// warnOfHosts prints the warnings that follow from the facts of the hosts. It waits only 8 seconds for the facts,
// because a machine may be off.
func (f *machinesFlags) warnOfHosts(cmd *cobra.Command, o *hosts.Operator, all plan.Hosts) {
	if f.json {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), 8*time.Second)
	defer cancel()
	reached, failures := o.LookAtOnce(ctx, all)
	for i := range reached {
		reached[i].Name = hostName(reached[i].Name)
	}
	printWarnings(cmd, append(reached.Notes(), unreadHosts(all, failures)...)...)
}

// unreadHosts returns a warning for each host whose facts could not be read. Without the warning the operator might
// not notice: the status does not depend on SSH, so it may show that machine as healthy.
func unreadHosts(all plan.Hosts, failures []error) (notes []string) {
	for i, h := range all {
		_, hasExitCode := errors.AsType[*remote.Error](failures[i])
		switch {
		case failures[i] == nil || h.Name == "":
		case hasExitCode && !remote.IsLost(failures[i]): // the host has answered, and says what is wrong
			notes = append(notes, failures[i].Error())
		default:
			notes = append(notes, h.Name+": it does not answer by ssh in time, so its tokens and unfinished changes were not checked")
		}
	}
	return notes
}
