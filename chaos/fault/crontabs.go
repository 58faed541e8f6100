package fault

import (
	"context"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/cronhosts"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// A host can run its crontab through Kelpie's agent ("kelpie cron"), which notes its runs in a local file, the
// journal. The operator must then hear of each run that fails or is missed. The faults here test that: they kill
// the agent, switch off or rename the host, empty a crontab, block the agent's log, and let an entry fail or hang.
// "For" in their descriptions is the planned length of the fault.

// cronHosts names what these faults need from the test set-up.
const cronHosts = "hosts with crontabs"

// crontabKinds hit one host with a crontab. The aim of such a fault is the name of the host.
var crontabKinds = []Kind{
	crontabKind("cron-agent-kill", "kill -9 of a host's agent, whose programs keep running; it starts again after For", func(ctx context.Context, i *injection) error {
		i.killAgent()
		i.wait(ctx)
		return nil
	}),
	crontabKind("cron-host-off", "a host is off for For, so its agent and its programs end; it keeps its journal", func(ctx context.Context, i *injection) error {
		i.killAgent()
		return i.switchHost(ctx, cronhosts.PowerOff)
	}),
	crontabKind("cron-file-blank", "one of a host's crontabs is blank for For", func(ctx context.Context, i *injection) error {
		i.onHeal(func(context.Context) error { return i.w.CronHosts.SetBlank(i.aim, false) })
		if err := i.w.CronHosts.SetBlank(i.aim, true); err != nil {
			return err
		}
		i.wait(ctx)
		return nil
	}),
	crontabKind("cron-host-renamed", "a host's agent restarts under another host name; after For an operator confirms the rename", func(ctx context.Context, i *injection) error {
		i.onHeal(func(ctx context.Context) error { return i.w.CronHosts.ConfirmRename(ctx, i.aim) })
		i.w.CronHosts.Rename(i.aim, "ip-10-0-0-7")
		return i.restartAgent(ctx)
	}),
	crontabKind("cron-log-blocked", "a host's agent restarts with a log that is a full pipe, which nobody reads to the end of the run", func(ctx context.Context, i *injection) error {
		if err := i.w.CronHosts.Set(i.aim, cronhosts.BlockedLog, true); err != nil {
			return err
		}
		return i.restartAgent(ctx)
	}),
	crontabKind("cron-entry-fails", "one entry of a host's crontab exits with 1 for For", func(ctx context.Context, i *injection) error {
		return i.switchHost(ctx, cronhosts.Failing)
	}),
	crontabKind("cron-entry-hangs", "one entry of a host's crontab does not end for For", func(ctx context.Context, i *injection) error {
		return i.switchHost(ctx, cronhosts.Hanging)
	}),
}

// crontabKind returns a kind of fault that does not reserve its target, because several faults may hit one host at
// once.
func crontabKind(name, says string, inject injectFunc) Kind {
	return Kind{Name: name, Says: says, Aims: evidence.CronHosts, Needs: []string{cronHosts}, oneByOne: true, inject: func(ctx context.Context, i *injection) error {
		i.record(history.FaultEvent{Phase: history.Hit, Target: i.aim})
		return inject(ctx, i)
	}}
}

func (i *injection) killAgent() {
	i.onHeal(func(ctx context.Context) error { return i.w.CronHosts.StartAgent(ctx, i.aim) })
	i.w.CronHosts.KillAgent(i.aim)
}

// restartAgent replaces the agent at once, and waits until the fault is over.
func (i *injection) restartAgent(ctx context.Context) error {
	i.killAgent()
	if err := i.repairLast(ctx); err != nil {
		return err
	}
	i.wait(ctx)
	return nil
}

// switchHost puts the host into a faulty state, such as "powered off", until the fault is over.
func (i *injection) switchHost(ctx context.Context, s cronhosts.Switch) error {
	i.onHeal(func(context.Context) error { return i.w.CronHosts.Set(i.aim, s, false) })
	if err := i.w.CronHosts.Set(i.aim, s, true); err != nil {
		return err
	}
	i.wait(ctx)
	return nil
}
