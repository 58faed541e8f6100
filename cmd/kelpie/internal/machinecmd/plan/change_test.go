package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

var (
	fresh  = Fresh{ID: "x", Admin: "a", Peer: "p"}
	secure = each(func(h *Host) { h.IsSecure, h.HasPeer, h.HasTLS = h.IsServer, h.IsServer, true })
)

// passed returns a change that gives all hosts an open change, with some stages.
func passed(id, stages string) func(Hosts) {
	return each(func(h *Host) {
		h.Change = id
		for _, stage := range strings.Fields(stages) {
			h.Done = append(h.Done, id+" "+stage)
		}
	})
}

func token(name string, expires time.Time) access.Token {
	return access.Token{Caller: &access.Caller{Name: name, Expires: expires}, Hash: access.HashOf(name)}
}

func restartOf(n int) string {
	return fmt.Sprintf(" %d:drain %[1]d:restart_units %[1]d:await_node ", n)
}

func TestThePlansOfChanges(t *testing.T) {
	t.Parallel()
	const switches = "1:stop_units 2:stop_units 3:stop_units 1:switch_to_tls 2:switch_to_tls 3:switch_to_tls 1:start_units 2:start_units 3:start_units"
	program := func(h Hosts) {
		h[0].LiveNodes = []string{"vm1", "shop", "vm4"}
		h[0].Clients = []Client{{"10.0.0.2", "kelpie"}, {"10.0.0.2", "enqueue"}, {"10.0.0.9", "kelpie"}}
	}
	for name, tt := range map[string]struct {
		plan     func(Hosts, bool, Fresh) (Plan, error)
		hosts    Hosts
		finishes bool
		wanted
	}{
		"a move": {MoveToTLS, hosts("iiii", program), false, wanted{question: "now: 10.0.0.2 as enqueue, 10.0.0.9 as kelpie. These nodes run on other hosts or in your own programs, and need that address too: shop.", steps: "1:others 1:secrets " +
			"2:put_change<vm1 3:put_change<vm1 1:accept_secrets ... 4:set_node<vm1" + restartOf(4) + "1:reserve " + switches + " 1:reserve 1:close_connections ..."}},
		"half switched, it needs no master":            {MoveToTLS, hosts("iii", passed("tls-a", "accepts node-begin switching")), false, wanted{steps: switches + " 1:reserve ..."}},
		"nor a reserve while the user peer is missing": {MoveToTLS, hosts("iii", passed("tls-a", "")), false, wanted{question: "Move", steps: "1:accept_secrets ..."}},
		"of release 1.6":                {MoveToTLS, hosts("iii", func(h Hosts) { h[1].CanTLS = false }), false, wanted{refusal: "vm2: it runs release 1.6"}},
		"a finish that comes too early": {MoveToTLS, hosts("iii", passed("tls-a", "accepts")), true, wanted{refusal: `repeat "kelpie machines apply --tls"`}},
		"or without a move":             {MoveToTLS, hosts("iii"), true, wanted{refusal: "nothing to finish"}},
		"tokens in clear": {MoveToTLS, hosts("iii", passed("tls-a", "node-begin "+handedOver), each(func(h *Host) { h.PlainTokens = []string{"web"} })), true,
			wanted{question: "will be refused: web. ", steps: "1:reserve 1:set_node<vm1" + restartOf(1) + "... 3:log_out"}},
		"a node with its own address": {Rotate, hosts("iii", func(h Hosts) { h[1].OwnAddress = []string{"vm2-b"} }), false, wanted{steps: "...", warning: "node vm2-b does not take"}},

		"a rotation": {Rotate, hosts("iii", secure), false, wanted{steps: "... 3:accept_secrets 1:allow_own 2:allow_own 3:allow_own 1:use_own 2:use_own 3:use_own " +
			"1:refuse_others 2:refuse_others 3:refuse_others 1:reload_tls 1:reserve 2:reload_tls 2:reserve ... 3:set_node<vm1" + strings.TrimSuffix(restartOf(3), " ")}},
		"a plain one restarts no Sentinel": {Rotate, hosts("iii"), false, wanted{steps: "... 3:refuse_others 1:set_node<vm1 ..."}},
		"a repeat keeps the secrets":       {Rotate, hosts("iii", func(h Hosts) { h[1].Change = "rotate-a" }), false, wanted{steps: "2:reserve 1:put_change<vm2 3:put_change<vm2 ..."}},
		"all sign before any drops": {Rotate, hosts("iii", secure, passed("rotate-a", "node-begin "+handedOver)), true,
			wanted{question: "Finish the rotation?", steps: "1:reserve 1:sign_anew 1:reserve 2:sign_anew 2:reserve 3:sign_anew 3:reserve 1:drop_secrets ... 3:drop_secrets 3:reserve 1:set_gossip_key ..."}},
		"a host that the first run has missed": {Rotate, hosts("iiii", func(h Hosts) { passed("rotate-a", "node-begin "+handedOver)(h[:3]) }), true,
			wanted{question: "Finish", steps: "1:reserve 4:set_node<vm1" + restartOf(4) + "1:drop_secrets ..."}},
		"no begin after a finish has begun": {Rotate, hosts("iii", passed("rotate-a", handedOver+" "+finishing)), false, wanted{refusal: "rotate --finish"}},
		"one change at a time":              {Rotate, hosts("iii", passed("tls-a", handedOver)), false, wanted{refusal: "the move to TLS is not finished"}},
		"a finish is repeated":              {Rotate, hosts("iii", each(func(h *Host) { h.Done = []string{"rotate-a finishing"} })), true, wanted{warning: "finished already"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, err := tt.plan(tt.hosts, tt.finishes, fresh)
			tt.check(t, p, err)
		})
	}
}

func TestApplyWithTLSAndNewAddresses(t *testing.T) {
	t.Parallel()
	successor := func(h Hosts) { h[0] = bare(9); h[0].IsServer = true }
	replace := Apply{Replace: &Replace{New: "vm9", Fresh: fresh}}
	begun := func(stages ...string) func(Hosts) {
		return func(all Hosts) {
			each(func(h *Host) { h.Replacing, h.Done = "r 10.0.0.1 10.0.0.9", stages })(all[1:])
		}
	}
	expiring := each(func(h *Host) { h.Tokens = []access.Token{token("web", time.Unix(1, 0))} })
	for name, tt := range map[string]struct {
		hosts Hosts
		apply Apply
		wanted
	}{
		"the last release can have TLS": {hosts("bbb"), Apply{Packages: given(older), TLS: true}, wanted{steps: "..."}},
		"nothing turns TLS off":         {hosts("iii", secure), Apply{Plain: true}, wanted{steps: runAll, warning: "nothing turns it off"}},
		"the way back with TLS and a token that expires": {hosts("iii", secure, expiring), Apply{Packages: given(older)},
			wanted{steps: upgradeOf(1, "old.deb") + "..."}},

		"a node that has missed a rotation": {hosts("iiii", func(h Hosts) { h[3].Login = "old" }), Apply{}, wanted{steps: "...", warning: "vm4: its password for Redis"}},

		"a new address": {hosts("iiii", successor), replace, wanted{steps: "9:install_kelpie<vm2 9:install_redis 2:check_gone 2:others 2:allow_own 3:allow_own 2:use_own 3:use_own " +
			"2:refuse_others 3:refuse_others 2:set_machines" + restartOf(2) + "3:set_machines" + restartOf(3) + "4:set_machines" + restartOf(4) + "9:copy_settings<vm2 " +
			"9:run_redis 2:run_redis 3:run_redis 2:await_known 3:await_known 2:restart_units 3:restart_units 2:reserve 9:run_nodes ..."}},
		"a repeat":                {hosts("iii", successor, begun("r own-passwords", "r addresses")), replace, wanted{steps: "... 9:install_redis 2:await_master 9:copy_settings<vm2 ..."}},
		"other commands wait":     {hosts("iii", begun()), Apply{}, wanted{refusal: "a replacement has not ended"}},
		"it needs both others":    {hosts("iib", successor), replace, wanted{refusal: "vm3: it is none of the three machines, or has no data"}},
		"and an empty machine":    {hosts("iii", successor, func(h Hosts) { h[0].HasFormerData = true }), replace, wanted{refusal: "use an empty machine"}},
		"a further node is none":  {hosts("iii", func(h Hosts) { h[0].Name, h[0].Facts = "vm9", installed(9).Facts }), replace, wanted{refusal: "it is a further node"}},
		"Go programs are named":   {hosts("iii", successor, func(h Hosts) { h[1].Clients = []Client{{"10.0.0.7", "enqueue"}} }), replace, wanted{steps: "...", warning: "10.0.0.7 as enqueue"}},
		"the address is the same": {hosts("bii"), Apply{Replace: &Replace{New: "vm1"}}, wanted{steps: "1:install_kelpie<vm2 1:install_redis 1:copy_settings<vm2 ..."}},
		"a half switched Redis is healed first": {hosts("iii", passed("tls-a", "switching"), successor), replace,
			wanted{steps: "... 2:stop_units 3:stop_units 2:switch_to_tls ... 2:check_gone ...", warning: "the move to TLS was interrupted"}},
		"also before a refill": {hosts("iib", func(h Hosts) { passed("tls-a", "switching")(h[:2]) }), Apply{},
			wanted{steps: "... 2:switch_to_tls ... 3:copy_settings<vm1 ...", warning: "the move to TLS was interrupted"}},
		"a host without its package": {hosts("iii", each(func(h *Host) { h.Version, h.CanTLS = "", false }), successor), replace, wanted{refusal: "Add --package FILE"}},
		"an upgrade comes first": {hosts("iii", each(func(h *Host) { h.Version = older.Version }), successor), Apply{Replace: replace.Replace, Packages: given(current)},
			wanted{steps: upgradeOf(2, "new.deb") + upgradeOf(3, "new.deb") + "9:install_kelpie<new.deb 9:install_redis 2:check_gone ..."}},
		"a second loss": {hosts("iii", successor, begun(), func(h Hosts) { h[2] = bare(3) }), Apply{FromLastCopy: true},
			wanted{question: "only copy", steps: "... 2:set_machines 2:restart_without_waiting 9:copy_settings<vm2 3:copy_settings<vm2 2:make_master ... 2:reserve ..."}},
		"a further node that was left out": {hosts("iiii", func(h Hosts) {
			h[0].Name, h[0].Facts = "vm9", installed(1).Facts
			h[0].Installed, h[0].Addresses = "10.0.0.9", []string{"10.0.0.9"}
			each(func(m *Host) { m.Machines = h.machines() })(h[:3])
		}), replace, wanted{steps: "4:set_machines" + restartOf(4) + "9:run_redis 2:run_redis 3:run_redis 9:reserve ..."}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, err := tt.apply.Plan(tt.hosts)
			tt.check(t, p, err)
		})
	}
}

func TestOnlyANewInstallationGetsTLS(t *testing.T) {
	t.Parallel()
	purged := each(func(h *Host) { h.Version, h.Kept, h.IsConfigured = "", "", false })
	for i, tt := range []struct {
		hosts Hosts
		plain bool
		want  string
	}{{hosts("bbb"), false, "tls"}, {hosts("bbb"), true, "plain"}, {hosts("iii", purged), false, "plain"}, {hosts("iii", purged, secure), true, "tls"}} {
		p, err := Apply{Packages: nearby, Plain: tt.plain}.Plan(tt.hosts)
		if err != nil || !slices.ContainsFunc(p.Steps, func(s Step) bool { return len(s.Call) == 5 && s.Call[0] == "configure_first" && s.Call[4] == tt.want }) {
			t.Errorf("case %d is not %s: %v", i, tt.want, err)
		}
	}
}

func TestATokenThatOneMachineLacksIsNamedAndNotCopied(t *testing.T) {
	t.Parallel()
	kept, revoked := token("kept", time.Time{}), token("revoked", time.Time{})
	all := hosts("iib", func(h Hosts) { h[0].Tokens, h[1].Tokens = []access.Token{kept, revoked}, []access.Token{kept} })
	p, _ := Apply{}.Plan(all)
	want := []string{"print_settings", "server", "10.0.0.3", revoked.Hash}
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return slices.Equal(s.Input.Call, want) }) {
		t.Errorf("steps %+v", p.Steps)
	}
	if notes := all[:2].Notes(); len(notes) != 1 || !strings.HasPrefix(notes[0], "the token revoked works only on vm1.") {
		t.Errorf("notes %q", notes)
	}
}

func TestTheHostsOfAReplacement(t *testing.T) {
	t.Parallel()
	for pair, want := range map[string]string{
		"vm2 vm9": "vm1, vm9, vm3, vm4", "gone vm2": "vm1, vm2, vm3, vm4",
		"vm4 vm9": "vm4 is a further node", "vm1 vm2": "vm2 is one of the hosts already", "vm1 vm4": "vm4 is one of the hosts already", "vm8 vm9": "vm8 is none of the hosts",
	} {
		old, successor, _ := strings.Cut(pair, " ")
		all, err := WithReplacement(hosts("bbbb"), old, Host{Name: successor})
		if got := all.names(); got != want && !strings.HasPrefix(fmt.Sprint(err), want) || err == nil && len(all.Servers()) != Servers {
			t.Errorf("%s: %s, %v", pair, got, err)
		}
	}
}

func TestHostsAndPackagesOfRelease16AreRefused(t *testing.T) {
	t.Parallel()
	oneTooOld := hosts("iii", func(h Hosts) { h[1].Version, h[1].CanTLS = tooOld.Version, false })
	ofHost := wanted{refusal: "vm2: " + ErrOldRelease.Error()}
	for _, a := range []Apply{{}, {Packages: given(older)}, {Packages: given(current)}, {Restore: &Restore{}}, {Replace: &Replace{New: "vm1"}}} {
		p, err := a.Plan(oneTooOld)
		ofHost.check(t, p, err)
	}
	p, err := Restart{}.Plan(oneTooOld, Reserve{IsWhole: true})
	ofHost.check(t, p, err)

	for _, all := range []Hosts{hosts("bbb"), hosts("iiib"), hosts("iii", each(func(h *Host) { h.Version = older.Version }))} {
		p, err := Apply{Packages: given(tooOld)}.Plan(all)
		wanted{refusal: "too-old.deb: this package is older than 1.7"}.check(t, p, err)
	}
}

func TestOnlyANodeThatMayBeOfRelease16PreventsAnExpiry(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]bool{"1.7.0": false, "1.8.0": true} {
		h := installed(1)
		h.Version, h.Nodes[0].State = version, "outdated"
		if got := h.KnowsExpiry(); got != want {
			t.Errorf("with an outdated node and the package %s: %v, want %v", version, got, want)
		}
	}
}
