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

const (
	turnFile     = "/run/kelpie-machines.turn"
	beforeReboot = "/run/kelpie-before-reboot" // a boot deletes it
	rebootWithin = 15 * time.Minute

	gaveUp = 4 // the exit code of a turn that has run its rescue
)

// turnScript runs the rescue if a call fails, or the script is stopped.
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

// reboot takes the lock of the host again. Meanwhile those of the others keep other operators away.
func (o *Operator) reboot(ctx context.Context, s plan.Step) error {
	if err := o.Call(ctx, s.Host, nil, "touch", beforeReboot); err != nil {
		return err
	}
	err := o.turn(ctx, s)
	if failed, ok := errors.AsType[*remote.Error](err); ok && failed.Code == gaveUp || ctx.Err() != nil { // other errors come from the reboot
		return err
	}
	if session := o.locks[s.Host]; session != nil {
		session.Close()
	}
	for began := time.Now(); ; {
		o.SSH.Disconnect(s.Host) // nothing may close the old connection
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
