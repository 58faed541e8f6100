// A test of the planner describes some hosts, asks for a plan, and checks it:
//
//	all := hosts(bare, bare, bare).with(on("vm2", hasForeignRedis))
//	p, err := Apply{}.Plan(all)
//	wanted{refusal: "vm2: has a Redis that Kelpie did not set up"}.check(t, p, err)
//
// The hosts are named vm1, vm2 and so on, and have the addresses 10.0.0.1, 10.0.0.2 and so on.
// A table states the refusal, warning or question of each case. Its steps are in a file in testdata,
// under the name of the case. After a change of the steps, run "go test -update" and read the diff.

package plan

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/deb"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

var update = flag.Bool("update", false, "write the golden files again")

var (
	older   = deb.Package{Path: "old.deb", Version: "1.9.0", Arch: "amd64", Sum: "old", IsSupported: true}
	tooOld  = deb.Package{Path: "too-old.deb", Version: "1.8.0", Arch: "amd64"}
	current = deb.Package{Path: "new.deb", Version: "1.10.0", Arch: "amd64", Sum: "new", IsSupported: true}
	nearby  = Packages{Nearby: []deb.Package{older, current}, Program: "v1.10.0"}
)

// given stands for the flag --package.
func given(p deb.Package) Packages { return Packages{Given: &p, Upgrades: true, Program: "v1.10.0"} }

// hostState makes the host with the number n.
type hostState func(n int) Host

// bare is a host without Kelpie and without Redis.
func bare(n int) Host {
	address := fmt.Sprint("10.0.0.", n)
	return Host{Name: fmt.Sprint("vm", n), IsServer: n <= Servers, Facts: Facts{
		Connection: address, Addresses: []string{address},
		IsSupported: true, HasTimeService: true, Arch: "amd64", MemoryMB: 4000, FreeMB: 20000,
	}}
}

// installed is a host that runs the current package, without TLS. vm1 has the master, and vm2 and vm3
// have the replicas. Any other host is a further node.
func installed(n int) Host {
	h := bare(n)
	h.Version, h.Kept = current.Version, current.Sum
	h.Installed, h.IsConfigured = h.Connection, true
	h.Machines = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	h.HTTP = h.Connection + ":9746"
	h.Nodes = []Node{{Unit: "kelpie", Config: "kelpie.yaml", Name: h.Name, State: "running"}}
	h.HasRedis, h.HasData = h.IsServer, h.IsServer
	h.IsMaster, h.IsReplica = n == 1, h.IsServer && n > 1
	return h
}

// hosts makes vm1 in the first state, vm2 in the second, and so on.
func hosts(states ...hostState) (all Hosts) {
	for i, state := range states {
		all = append(all, state(i+1))
	}
	return all
}

// hostChange changes the facts of one host.
type hostChange func(*Host)

// with applies the results of on, onServers and onAll, in their order.
func (all Hosts) with(changes ...func(Hosts)) Hosts {
	for _, apply := range changes {
		apply(all)
	}
	return all
}

func on(name string, changes ...hostChange) func(Hosts) {
	return func(all Hosts) {
		i := slices.IndexFunc(all, func(h Host) bool { return h.Name == name })
		if i < 0 {
			panic(name + " is none of the hosts " + all.names())
		}
		onAll(changes...)(all[i : i+1])
	}
}

// onServers changes the three machines with Redis.
func onServers(changes ...hostChange) func(Hosts) {
	return func(all Hosts) { onAll(changes...)(all[:Servers]) }
}

func onAll(changes ...hostChange) func(Hosts) {
	return func(all Hosts) {
		for i := range all {
			for _, apply := range changes {
				apply(&all[i])
			}
		}
	}
}

func runsOldRelease(h *Host)        { h.Version, h.Kept = older.Version, "" }
func hasOldVersion(h *Host)         { h.Version = older.Version } // and keeps its copy of the current package
func isPurged(h *Host)              { h.Version, h.Kept, h.IsConfigured = "", "", false }
func isNotMaster(h *Host)           { h.IsMaster = false }
func hasForeignRedis(h *Host)       { h.HasOtherRedis = true }
func hasUnfinishedUpgrade(h *Host)  { h.IsUnproven = true }
func hasUnfinishedMove(h *Host)     { h.IsMoving = true }
func wasRestarted(h *Host)          { h.Restarted = "restart" }
func leadsToUnknownMachine(h *Host) { h.Facts = bare(9).Facts }
func usesTLS(h *Host)               { h.IsSecure, h.HasPeer, h.HasTLS = h.IsServer, h.IsServer, true }

// runsNodeOfSingleRedis gives a bare host a node that uses a Redis outside the installation.
func runsNodeOfSingleRedis(h *Host) {
	h.Version = current.Version
	h.HasOtherNode, h.Nodes = true, installed(1).Nodes
}

// isReplacedByVM9 puts a bare machine with a new name and address in the place of the host.
func isReplacedByVM9(h *Host) {
	*h = bare(9)
	h.IsServer = true
}

func hasFreeDiskMB(mb int64) hostChange        { return func(h *Host) { h.FreeMB = mb } }
func hasChosenMaxMemoryMB(mb int64) hostChange { return func(h *Host) { h.ChosenLimitMB = mb } }
func hasCheckedBackup(id string) hostChange    { return func(h *Host) { h.Restore = "checked " + id } }
func hasPlacedBackup(id string) hostChange     { return func(h *Host) { h.Restore = "placed " + id } }

// seesGuests lets the master know nodes in the user's own programs: shop on vm2, and mail on vm4.
func seesGuests(h *Host) {
	h.LiveNodes = []LiveNode{{"vm2", "10.0.0.2:7947"}, {"shop", "10.0.0.2:7946"}, {"mail", "10.0.0.4:7947"}}
}

// isMovingToTLS and isRotating give a host an unfinished change, of which it has passed some stages.
func isMovingToTLS(passed ...string) hostChange { return hasOpenChange("tls-a", passed) }
func isRotating(passed ...string) hostChange    { return hasOpenChange("rotate-a", passed) }

func hasOpenChange(id string, passed []string) hostChange {
	return func(h *Host) {
		h.Change = id
		for _, stage := range passed {
			h.Done = append(h.Done, id+" "+stage)
		}
	}
}

// isReplacingVM1 gives a host an unfinished replacement of vm1 by vm9, of which it has passed some stages.
func isReplacingVM1(passed ...string) hostChange {
	return func(h *Host) {
		h.Replacing = "r 10.0.0.1 10.0.0.9"
		for _, stage := range passed {
			h.Done = append(h.Done, "r "+stage)
		}
	}
}

// wanted has a part of each text that the operator must see. An empty field means that there must be no such text.
type wanted struct{ refusal, warning, question string }

func (w wanted) check(t *testing.T, p Plan, err error) {
	t.Helper()
	if err != nil || w.refusal != "" {
		if err == nil || w.refusal == "" || !strings.Contains(err.Error(), w.refusal) {
			t.Errorf("refusal %v, want %q", err, w.refusal)
		}
		return
	}
	checkText(t, "warnings", strings.Join(p.Warnings, "\n"), w.warning)
	checkText(t, "question", p.Question, w.question)
}

func checkText(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s %q, want %q", what, got, want)
	}
}

// goldenPlans collects the plans of a table, by the names of their cases.
type goldenPlans map[string]Plan

// checkCase checks the texts of one case in a subtest, and keeps its plan for checkSteps.
func (g goldenPlans) checkCase(t *testing.T, name string, want wanted, p Plan, err error) {
	t.Helper()
	t.Run(name, func(t *testing.T) { want.check(t, p, err) })
	if err == nil {
		g[name] = p
	}
}

// checkSteps compares the steps of all plans with a file in testdata. It leaves out the quiet steps.
func (g goldenPlans) checkSteps(t *testing.T, file string) {
	t.Helper()
	var sections []string
	for _, name := range slices.Sorted(maps.Keys(g)) {
		section := "== " + name + "\n"
		for _, s := range g[name].Steps {
			if !s.IsQuiet {
				section += describeStep(s) + "\n"
			}
		}
		sections = append(sections, section)
	}
	testkit.Golden(t, *update, file, []byte(strings.Join(sections, "\n")))
}

// actionNames has the actions that call no function of the scripts.
var actionNames = map[Action]string{
	AwaitReserve: "wait until the reserve is whole",
	AwaitOthers:  "wait until the other machines are ready",
	Reload:       "reload, or else restart",
	Watch:        "watch the node",
}

// describeStep returns a line such as "vm2: install_kelpie, with input from new.deb".
func describeStep(s Step) string {
	what := actionNames[s.Action]
	if s.Call != nil {
		what = nameOfCall(s.Call)
	}
	for _, call := range s.Calls {
		what = strings.TrimPrefix(what+", "+nameOfCall(call), ", ")
	}
	if s.File.Path != "" {
		what = map[Action]string{Write: "write ", CheckSettings: "check "}[s.Action] + s.File.Path
	}
	if from := s.Input.File + s.Input.Host; from != "" {
		what += ", with input from " + from
	}
	return s.Host + ": " + what
}

// nameOfCall returns the name of a function of the scripts, or a whole command of the program.
func nameOfCall(call []string) string {
	if call[0] == "kelpie" {
		return strings.Join(call, " ")
	}
	return call[0]
}
