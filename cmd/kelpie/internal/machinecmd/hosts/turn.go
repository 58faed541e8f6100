package hosts

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
)

// To restart a node without interrupting a job, a host drains the node, waits for its jobs, and then restarts it.
// That can take long. If the SSH connection broke in between, the node would stay drained and take no more jobs. So
// such a sequence, called a turn, is uploaded as one script and runs as a systemd unit, which the host finishes
// even if the operator is gone.
//
// If the script fails or is stopped, it runs the step's rescue calls, which let the node take jobs again. A reboot
// is a turn whose last call reboots the host.

const (
	turnFile     = "/run/kelpie-machines.turn"
	beforeReboot = "/run/kelpie-before-reboot" // a boot deletes this file, which shows that the host has rebooted
	rebootWithin = 15 * time.Minute

	gaveUp = 4 // the exit code of a turn that has run its rescue calls
)

// turnScript returns the script of a turn. A trap runs s.Rescue if one of s.Calls fails, or if the script is
// stopped.
func turnScript(s plan.Step) string {
	rescue := ""
	for _, call := range s.Rescue {
		rescue += "(" + remote.Quote(call...) + ") 2>/dev/null || :; "
	}
	lines := []string{remote.Quote("trap", fmt.Sprint(rescue, "exit ", gaveUp), "EXIT")}
	for _, call := range s.Calls {
		lines = append(lines, "("+remote.Quote(call...)+")")
	}
	return asStep(append(lines, "trap - EXIT\n")...)
}

// turn starts a script that the host finishes by itself, and waits for it.
func (o *Operator) turn(ctx context.Context, s plan.Step) error {
	host := o.host(s.Host)
	if err := host.Upload(ctx, strings.NewReader(turnScript(s)), turnFile); err != nil {
		return err
	}
	call := []string{scripts.RunDetached, turnFile}
	if s.Action == plan.Reboot {
		call = append(call, "1") // systemd-run complains when the host goes down, so its errors go to stdout, which is dropped
	}
	err := host.Run(ctx, asStep(remote.Quote(call...)), nil, o.Progress)
	if ctx.Err() != nil && s.Undo == nil {
		o.Say(s.Host, `finishes this step by itself; "systemctl stop `+scripts.DetachedUnit+`" there gives it up`)
	}
	return err
}

// reboot runs a turn that reboots a host, and waits until the host is back. The reboot releases the host's lock, so
// reboot takes it again. In between, the locks on the other hosts keep other operators away.
func (o *Operator) reboot(ctx context.Context, s plan.Step) error {
	if err := o.Call(ctx, s.Host, nil, "touch", beforeReboot); err != nil {
		return err
	}
	err := o.turn(ctx, s)
	// Any other error is the reboot breaking the connection.
	failed, isRemote := errors.AsType[*remote.Error](err)
	hasGivenUp := isRemote && failed.Code == gaveUp
	if hasGivenUp || ctx.Err() != nil {
		return err
	}
	if session := o.locks[s.Host]; session != nil {
		session.Close()
	}
	for began := time.Now(); ; {
		o.SSH.Disconnect(s.Host) // the old connection may hang, because a host that reboots need not close it
		if err = o.Call(ctx, s.Host, nil, "test", "!", "-e", beforeReboot); err == nil {
			return o.lock(ctx, s.Host)
		}
		if time.Since(began) > rebootWithin {
			return fmt.Errorf("it is not back after 15 minutes: %w", err)
		}
		if err := Sleep(ctx, 7*time.Second); err != nil { // a firewall may allow only five logins in 30 s
			return err
		}
	}
}
