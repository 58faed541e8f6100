package doctor

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/machine"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// With the setting notify, Kelpie sends a notification when a problem appears. If that is set up wrongly, the
// operator only hears nothing. So "kelpie doctor" checks that nodes deliver the notifications, and that an outage
// of Redis or of all nodes would be reported too.
//
// The setting names either a URL, which gets a POST, or a kind, which gets each notification as a job.

func (d *doctor) checkNotify(context.Context) []finding {
	target := notifier.Target(d.Config.Notify)
	return slices.Concat(judgeNotify(d.nodes, target != ""), judgeOutageAlert(target, d.Config.NotifyAlive != ""), d.checkKeeperURL(target))
}

// judgeNotify looks for the nodes that deliver notifications. The argument "wanted" says that this machine has the
// setting notify.
func judgeNotify(nodes []nodestore.NodeInfo, wanted bool) []finding {
	var names []string
	for _, n := range nodes {
		if notifier.Delivers(n) {
			names = append(names, n.Name)
		}
	}
	const advice = "start or restart the nodes that have the setting notify; a kind needs a handler"
	allHaveJustStarted := !slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool { return n.Heartbeat.Sub(n.Since) >= settled })
	switch {
	case len(names) == 1 && len(nodes) > 1:
		return []finding{warn("give all nodes the setting notify", "only %s delivers them, so nobody reports its loss", names[0])}
	case len(names) > 0:
		return []finding{fine("delivered by %s", cli.FirstOf(names))}
	case !wanted || len(nodes) == 0:
		return nil
	case allHaveJustStarted:
		return []finding{warn(advice, "no node serves the queue %s yet", notifier.Queue)}
	}
	return []finding{bad(cli.ExitFailed, advice, "nobody can send them: no node serves the queue %s", notifier.Queue)}
}

// judgeOutageAlert warns if notify names a kind, because its jobs cannot run while Redis or all nodes are down.
// That is harmless if an outside monitor reports the outage.
func judgeOutageAlert(target notifier.Target, hasMonitor bool) []finding {
	const found = "notify names a kind, whose jobs need Redis and a node, so no alert is sent while Redis or all nodes are down"
	switch {
	case target == "" || target.IsURL():
		return nil
	case hasMonitor:
		return []finding{fine("%s; the monitor of notify_alive notices that", found)}
	}
	return []finding{warn("give notify a URL, or set notify_alive to the URL of an outside monitor", "%s", found)}
}

// checkKeeperURL compares the setting notify with the copy of its URL that the keeper uses to report that no node
// runs. The keeper is the program that watches a machine of "kelpie machines". The check is skipped unless this
// user may read that machine's password for Redis, as root may, and --unit names the main node.
func (d *doctor) checkKeeperURL(target notifier.Target) []finding {
	path := d.root + machine.NotifyFile
	if _, err := os.ReadFile(filepath.Join(filepath.Dir(path), "admin.password")); err != nil || d.unit != "kelpie" {
		return nil
	}
	const advice = `run "kelpie machines apply"`
	switch copied := machine.ReadNotify(path).URL; {
	case copied == "" && target.IsURL():
		return []finding{warn(advice, "the keeper lacks the URL of notify, so it cannot report that no node runs")}
	case copied != "" && copied != string(target):
		return []finding{warn(advice, "the keeper still has a former URL of notify")}
	}
	return nil
}
