package machinecmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// The agent ("kelpie cron") runs a host's crontab entries, which the code calls lines. Agents can also run on hosts
// that "kelpie machines" does not manage. After a restore their tokens may be unknown, and after a rotation of the
// secrets they do not trust the new certificates. The functions here find the hosts with agents from the schedules
// in Redis, and tell the operator what to do on each.

// linesByHost returns the names of the crontab entries of each host. A failure is only a warning, because the list
// serves only for advice to the operator.
func (o *operation) linesByHost() map[string][]string {
	var text bytes.Buffer
	var schedules []struct{ Queue, Kind string }
	err := o.operator.Call(o.cmd.Context(), o.all.Servers()[0].Name, &text, "kelpie", "schedules", "list", "--json")
	if err == nil {
		err = json.Unmarshal(text.Bytes(), &schedules)
	}
	if err != nil {
		o.warn(`cannot tell which hosts have lines of crontabs; "kelpie schedules list" shows them: ` + err.Error())
	}
	lines := map[string][]string{}
	for _, s := range schedules {
		if host := cronqueue.Host(s.Queue); host != "" && s.Kind != cronqueue.FaultsKind {
			lines[host] = append(lines[host], s.Kind)
		}
	}
	return lines
}

// restoredAgents returns the advice about agents that is printed after a restore, and the crontab entries of each
// host.
func (o *operation) restoredAgents() (text string, lines map[string][]string) {
	lines = o.linesByHost()
	if len(lines) == 0 {
		return "", lines
	}
	now, _ := o.operator.LookAtOnce(o.cmd.Context(), cli.Map(o.all, func(h plan.Host) plan.Host { return plan.Host{Name: h.Name} }))
	return describeAgents(now, lines, o.line("apply", "--cron")), lines
}

func describeAgents(all plan.Hosts, lines map[string][]string, applyCron string) string {
	text := "\nThese hosts had lines of crontabs. A backup has their schedules, but not the crontabs or the tokens of their agents."
	for _, host := range slices.Sorted(maps.Keys(lines)) {
		text += fmt.Sprintf("\n%s: %s", host, strings.Join(lines[host], ", "))
		at := slices.IndexFunc(all, func(h plan.Host) bool { return h.Agent.Host == host })
		hasToken := slices.ContainsFunc(all, func(h plan.Host) bool {
			return slices.ContainsFunc(h.Tokens, func(t access.Token) bool { return slices.Contains(t.Queues, cronqueue.Of(host)) })
		})
		switch {
		case at >= 0 && (!hasToken || len(all[at].Agent.Crontabs) == 0):
			text += "\n  Put its crontabs back into /etc/kelpie-cron, and run:\n    " + applyCron
		case hasToken:
			text += "\n  Its agent still has a token, and goes on after the resume."
		default:
			text += fmt.Sprintf("\n  If this host still exists, give its agent a new token:\n"+
				"    kelpie token new --name cron-%[1]s --role work,operate --queue %[2]s,%[3]s | "+
				"ssh root@%[1]s 'cat > /etc/kelpie-cron/env && systemctl enable kelpie-cron && systemctl reload-or-restart kelpie-cron'\n"+
				"  If it is gone for good:\n    kelpie schedules remove --host %[1]s", host, cronqueue.Of(host), cronqueue.Shared)
		}
	}
	return text
}

// warnOfOtherAgents names the agents whose variables a rotation cannot update.
func (o *operation) warnOfOtherAgents() {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(o.linesByHost())), func(host string) bool {
		return slices.ContainsFunc(o.all, func(h plan.Host) bool { return h.Agent.IsSetUp && h.Agent.Host == host })
	})
	if len(others) > 0 {
		o.warn("this command cannot update the agents for crontabs on " + strings.Join(others, ", ") + `. Their lines stop after "rotate --finish", ` +
			`unless you put the new KELPIE_CA into /etc/kelpie-cron/env there, and run "systemctl reload kelpie-cron"`)
	}
}
