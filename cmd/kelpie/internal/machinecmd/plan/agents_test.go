package plan

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func canRunAgent(h *Host) { h.Agent.Host = h.Name }

// haveAgents gives each host an agent, whose token all nodes accept. It lacks the shared queue.
func haveAgents(all Hosts) {
	var tokens []access.Token
	for i, h := range all {
		caller := &access.Caller{Name: "cron-" + h.Name, Roles: []access.Role{access.Work, access.Operate}, Queues: []string{"kelpie.cron." + h.Name}}
		tokens = append(tokens, access.Token{Caller: caller, Hash: access.HashOf(h.Name)})
		all[i].Agent.Host, all[i].Agent.IsSetUp, all[i].Agent.TokenHash = h.Name, true, access.HashOf(h.Name)
	}
	onAll(func(h *Host) { h.Tokens = tokens })(all)
}

func hasCrontab(h *Host) { h.Agent.Crontabs = []string{"/etc/kelpie-cron/crontabs/deploy"} }

func TestThePlansForAgents(t *testing.T) {
	t.Parallel()
	three := func(changes ...func(Hosts)) Hosts { return hosts(installed, installed, installed).with(changes...) }
	rollBack := Apply{Packages: given(older)}.Plan
	remove := func(name string) func(Hosts) (Plan, error) {
		return func(all Hosts) (Plan, error) { return Remove(all, name) }
	}
	reboot := func(all Hosts) (Plan, error) {
		return Restart{Reboots: true, Only: "vm2"}.Plan(all, Reserve{IsWhole: true})
	}
	const moveBack = "on vm2: mv /etc/kelpie-cron/crontabs/* /var/spool/cron/crontabs/"
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts Hosts
		plan  func(Hosts) (Plan, error)
		want  wanted
	}{
		"each host gets a token that all nodes accept": {three(onAll(canRunAgent)), StartAgents, wanted{}},
		"a repeat keeps the tokens":                    {three(haveAgents), StartAgents, wanted{}},
		"the token of a replaced machine is revoked": {
			three(haveAgents, on("vm2", func(h *Host) { h.Agent.IsSetUp, h.Agent.TokenHash = false, "" })), StartAgents, wanted{},
		},
		"a host whose program does not run": {three(on("vm1", canRunAgent)), StartAgents, wanted{refusal: "vm2: its program kelpie has not told"}},
		"two hosts with one name":           {three(onAll(func(h *Host) { h.Agent.Host = "debian" })), StartAgents, wanted{refusal: "would share their runs"}},

		"a rollback keeps the agents and their crontabs": {three(haveAgents, on("vm2", hasCrontab)), rollBack, wanted{}},
		"a removal with crontabs":                        {three(haveAgents, on("vm2", hasCrontab)), remove(""), wanted{refusal: moveBack}},
		"a removed host loses its token": {
			hosts(installed, installed, installed, installed).with(haveAgents, on("vm2", hasCrontab)), remove("vm4"), wanted{question: "Remove it?"},
		},
		"a reboot names the open runs": {
			three(haveAgents, onAll(func(h *Host) { h.Agent.Runs = []string{"backup"} })), reboot, wanted{question: "These run now: backup on vm2. Reboot?"},
		},
	} {
		p, err := tt.plan(tt.hosts)
		plans.checkCase(t, name, tt.want, p, err)
	}
	plans.checkSteps(t, "agents.txt")
}

func TestARotationRenewsTheTokensOfAgentsWithTheirRights(t *testing.T) {
	t.Parallel()
	all := hosts(installed, installed, installed).with(haveAgents, on("vm3", func(h *Host) { h.Agent.TokenHash = access.HashOf("revoked") }))
	secrets, lines, deleted := map[string]string{}, "", ""
	for _, s := range testkit.Must(Rotate(all, false, Fresh{ID: "a"})).Steps {
		switch {
		case s.Action == Write:
			secrets[s.Host] = strings.TrimSpace(s.File.Text)
		case len(s.Call) > 0 && s.Call[0] == scripts.AddToken:
			lines = s.Call[1]
		case len(s.Call) > 0 && s.Call[0] == scripts.DeleteTokens:
			deleted = strings.Join(s.Call[1:], " ")
		}
	}
	want := "cron-vm1 work,operate kelpie.cron.vm1 sha256:" + access.HashOf(secrets["vm1"]) + "\ncron-vm2 work,operate kelpie.cron.vm2 sha256:" + access.HashOf(secrets["vm2"])
	if lines != want || len(secrets) != 2 || !strings.Contains(deleted, access.HashOf("vm1")) {
		t.Errorf("adds %q, and deletes %q", lines, deleted)
	}
}
