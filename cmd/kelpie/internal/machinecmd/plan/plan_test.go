package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/deb"
)

func TestThePlanOfApply(t *testing.T) {
	t.Parallel()
	backup := &Restore{Name: "a.rdb", ID: "a", From: Source{File: "a.rdb"}, Size: 100 << 20}
	oldRedis := func(state string) *Host { return &Host{Name: "db", Facts: Facts{OldRedis: state}} }
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts Hosts
		apply Apply
		want  wanted
	}{
		// Installations.
		"bare hosts get a new installation": {
			hosts: hosts(bare, bare, bare),
			apply: Apply{Packages: nearby},
		},
		"a repeated apply only makes sure that everything runs": {
			hosts: hosts(installed, installed, installed),
			apply: Apply{Packages: nearby},
		},
		"a further node gets the package and the settings of vm1": {
			hosts: hosts(installed, installed, installed, bare),
		},
		"an empty vm1 beside two copies of the data is not made the master": {
			hosts: hosts(bare, installed, installed),
		},
		"a new machine gets the release that the others run": {
			hosts: hosts(installed, installed, bare).with(on("vm1", runsOldRelease), on("vm2", runsOldRelease)),
			apply: Apply{Packages: nearby},
		},
		"a new machine gets the program's release if that of the others is not at hand": {
			hosts: hosts(installed, installed, bare).with(on("vm1", runsOldRelease), on("vm2", runsOldRelease)),
			apply: Apply{Packages: Packages{Nearby: []deb.Package{current}, Program: "1.10.0"}},
			want:  wanted{warning: "vm3 gets version 1.10.0, while others run 1.9.0"},
		},
		"purged hosts are installed again and keep their data": {
			hosts: hosts(installed, installed, installed).with(onAll(isPurged)),
			apply: Apply{Packages: nearby},
		},

		// Upgrades.
		"a newer nearby package causes no upgrade": {
			hosts: hosts(installed, installed, installed).with(onAll(runsOldRelease)),
			apply: Apply{Packages: nearby},
		},
		"a package for new hosts causes no upgrade": {
			hosts: hosts(installed, installed, installed).with(onAll(runsOldRelease)),
			apply: Apply{Packages: Packages{Given: &current}},
		},
		"an upgrade drains, upgrades and watches one host after the other": {
			hosts: hosts(installed, installed, installed).with(onAll(runsOldRelease)),
			apply: Apply{Packages: given(current)},
		},
		"an older package downgrades one host after the other": {
			hosts: hosts(installed, installed, installed),
			apply: Apply{Packages: given(older)},
		},
		"a change of the package is refused while no master serves": {
			hosts: hosts(installed, installed, installed).with(on("vm1", isNotMaster)),
			apply: Apply{Packages: given(older)},
			want:  wanted{refusal: "no master serves"},
		},
		"without a master, --ignore-failing changes the package without draining or waiting": {
			hosts: hosts(installed, installed, installed).with(on("vm1", isNotMaster)),
			apply: Apply{Packages: given(older), IgnoreFailing: true},
		},
		"the package that all hosts run causes no upgrade": {
			hosts: hosts(installed, installed, installed),
			apply: Apply{Packages: given(current)},
		},
		"only the host with another build of the same version is upgraded": {
			hosts: hosts(installed, installed, installed).with(on("vm2", func(h *Host) { h.Kept = "other" })),
			apply: Apply{Packages: given(current)},
		},
		"an upgrade that skips a release is refused": {
			hosts: hosts(installed, installed, installed).with(onAll(runsOldRelease)),
			apply: Apply{Packages: given(deb.Package{Version: "1.11.0", Arch: "amd64", IsSupported: true})},
			want:  wanted{refusal: "Skip no release"},
		},
		"a package for another architecture is refused": {
			hosts: hosts(installed, installed, installed).with(on("vm3", func(h *Host) { h.Arch = "arm64" })),
			apply: Apply{Packages: given(older)},
			want:  wanted{refusal: "vm3: it needs a package for arm64"},
		},
		"an installation is refused if no package has the program's release": {
			hosts: hosts(bare, bare, bare),
			apply: Apply{Packages: Packages{Nearby: []deb.Package{older}, Program: "1.10.0"}},
			want:  wanted{refusal: "there is no package for it"},
		},
		"the host where an upgrade stopped is watched again before another host is upgraded": {
			hosts: hosts(installed, installed, installed).with(on("vm1", runsOldRelease), on("vm2", hasUnfinishedUpgrade)),
			apply: Apply{Packages: given(current)},
		},

		// Systems, addresses, disks and memory.
		"a foreign Redis on one of the three machines is refused": {
			hosts: hosts(bare, bare, bare).with(on("vm2", hasForeignRedis)),
			want:  wanted{refusal: "vm2: has a Redis that Kelpie did not set up"},
		},
		"a foreign Redis on a further node is accepted": {
			hosts: hosts(installed, installed, installed, bare).with(on("vm4", hasForeignRedis)),
		},
		"an unsupported operating system is refused": {
			hosts: hosts(bare, bare, bare).with(on("vm2", func(h *Host) { h.IsSupported = false })),
			want:  wanted{refusal: "vm2: needs Debian 12"},
		},
		"two names for one machine are refused": {
			hosts: hosts(bare, bare, bare).with(on("vm3", func(h *Host) { h.Facts = bare(1).Facts })),
			want:  wanted{refusal: "vm3: another host has the address 10.0.0.1"},
		},
		"a public address is refused": {
			hosts: hosts(bare, bare, bare).with(on("vm1", func(h *Host) { h.Connection = "192.0.2.1" })),
			want:  wanted{refusal: "is no private IPv4 address"},
		},
		"a public address that the operator chose causes a warning": {
			hosts: hosts(bare, bare, bare).with(on("vm1", func(h *Host) {
				h.Chosen, h.Addresses = "192.0.2.1", []string{"192.0.2.1"}
			})),
			apply: Apply{Packages: nearby},
			want:  wanted{warning: "192.0.2.1 is no private address"},
		},
		"a new machine with an address that the others do not know is refused": {
			hosts: hosts(installed, installed, bare).with(on("vm3", leadsToUnknownMachine)),
			want:  wanted{refusal: "vm3: its address is 10.0.0.9, but vm1 knows"},
		},
		"an installed host whose address has changed is refused": {
			hosts: hosts(installed, installed, installed).with(on("vm2", func(h *Host) { h.Addresses = []string{"10.0.0.8"} })),
			want:  wanted{refusal: "vm2: it was installed with the address 10.0.0.2, and has 10.0.0.8"},
		},
		"a small disk lowers the maxmemory of a new installation": {
			hosts: hosts(bare, bare, bare).with(on("vm2", hasFreeDiskMB(3024))),
			apply: Apply{Packages: nearby},
			want:  wanted{warning: "so maxmemory will be 450 MB"},
		},
		"a tiny disk is refused for a new installation": {
			hosts: hosts(bare, bare, bare).with(on("vm2", hasFreeDiskMB(1100))),
			want:  wanted{refusal: "needs at least 1280 MB"},
		},
		"a tiny disk on an installed host causes a warning": {
			hosts: hosts(installed, installed, installed).with(on("vm2", hasFreeDiskMB(1100))),
			want:  wanted{warning: "maxmemory 1600 MB needs 7424 MB"},
		},
		"a maxmemory that was raised by hand beyond the disk causes a warning": {
			hosts: hosts(installed, installed, installed).with(
				onAll(hasChosenMaxMemoryMB(900), func(h *Host) { h.MaxMemoryMB = 9000 }),
			),
			want: wanted{warning: "maxmemory 9000 MB needs"},
		},
		"a new maxmemory is set on all three machines before the wait for the reserve": {
			hosts: hosts(installed, installed, installed),
			apply: Apply{MaxMemoryMB: 2000},
		},
		"a maxmemory below what Redis uses is refused": {
			hosts: hosts(installed, installed, installed).with(on("vm1", func(h *Host) { h.UsedMemoryMB = 500 })),
			apply: Apply{MaxMemoryMB: 400},
			want:  wanted{refusal: "its Redis uses 500 MB"},
		},
		"a maxmemory above the memory of a host is refused": {
			hosts: hosts(installed, installed, installed),
			apply: Apply{MaxMemoryMB: 5000},
			want:  wanted{refusal: "it has only 4000 MB"},
		},
		"a new machine gets the chosen maxmemory after the wait for the reserve": {
			hosts: hosts(installed, installed, bare).with(on("vm1", hasChosenMaxMemoryMB(900)), on("vm2", hasChosenMaxMemoryMB(900))),
		},

		// Lost machines.
		"if only the master is left, both new machines become its replicas": {
			hosts: hosts(installed, bare, bare),
		},
		"if only a replica is left, apply is refused": {
			hosts: hosts(bare, installed, bare),
			want:  wanted{refusal: "vm2 has the only copy"},
		},
		"--from-last-copy makes the last replica the master before any Redis starts": {
			hosts: hosts(bare, installed, bare),
			apply: Apply{FromLastCopy: true},
			want:  wanted{question: "may lack the last writes"},
		},
		"an empty master is refused after an interrupted restore": {
			hosts: hosts(installed, installed, installed).with(onAll(func(h *Host) { h.HasData, h.HasFormerData = false, true })),
			want:  wanted{refusal: "keeps former ones"},
		},

		// Restores.
		"a restore checks the backup, stops the nodes, and sets the master's data aside last": {
			hosts: hosts(installed, installed, installed, installed),
			apply: Apply{Restore: backup},
			want:  wanted{question: "back to the time of a.rdb"},
		},
		"a restore on bare hosts checks the backup before it configures them": {
			hosts: hosts(bare, bare, bare),
			apply: Apply{Packages: nearby, Restore: backup},
		},
		"a repeated restore does not check the same backup again": {
			hosts: hosts(installed, installed, installed).with(on("vm1", hasCheckedBackup("a"))),
			apply: Apply{Restore: backup},
			want:  wanted{question: "Restore it?"},
		},
		"a repeated restore keeps the new jobs if its backup is in place": {
			hosts: hosts(installed, installed, installed).with(on("vm1", hasPlacedBackup("a"))),
			apply: Apply{Restore: backup},
			want:  wanted{warning: "is restored already"},
		},
		"a restore starts from the beginning if another backup is in place": {
			hosts: hosts(installed, installed, installed).with(on("vm1", hasPlacedBackup("b"))),
			apply: Apply{Restore: backup},
			want:  wanted{question: "Restore it?"},
		},
		"a restore without enough free disk is refused": {
			hosts: hosts(installed, installed, installed).with(on("vm3", hasFreeDiskMB(300))),
			apply: Apply{Restore: backup},
			want:  wanted{refusal: "vm3: it has 300 MB of disk free, and the restore needs 364 MB"},
		},

		// Moves from a single Redis.
		"nodes of another Redis are refused without --move-from": {
			hosts: hosts(bare, bare, bare).with(onAll(runsNodeOfSingleRedis)),
			want:  wanted{refusal: "has a node of another Redis"},
		},
		"a move stops the nodes, then the old Redis, and resumes the queues last": {
			hosts: hosts(bare, bare, bare).with(onAll(runsNodeOfSingleRedis)),
			apply: Apply{MoveFrom: oldRedis("running")},
			want:  wanted{question: "stops the Redis on db for good"},
		},
		"a move from a Redis without an append-only file is refused": {
			hosts: hosts(bare, bare, bare).with(onAll(runsNodeOfSingleRedis)),
			apply: Apply{MoveFrom: oldRedis("")},
			want:  wanted{refusal: "a stop would lose jobs"},
		},
		"a move into an installation with data is refused": {
			hosts: hosts(installed, installed, installed),
			apply: Apply{MoveFrom: oldRedis("stopped")},
			want:  wanted{refusal: "has data already"},
		},
		"a repeated move only resumes the queues if the data have moved": {
			hosts: hosts(installed, installed, installed).with(on("vm1", hasUnfinishedMove)),
			apply: Apply{MoveFrom: oldRedis("stopped")},
			want:  wanted{warning: "have moved already"},
		},
		"an empty master is refused after an interrupted move": {
			hosts: hosts(bare, bare, bare).with(on("vm1", hasUnfinishedMove)),
			want:  wanted{refusal: "repeat it with --move-from"},
		},
	} {
		p, err := tt.apply.Plan(tt.hosts)
		plans.checkCase(t, name, tt.want, p, err)
	}
	plans.checkSteps(t, "apply.txt")
}

func TestThePlanOfRestart(t *testing.T) {
	t.Parallel()
	whole := Reserve{IsWhole: true}
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts   Hosts
		restart Restart
		reserve Reserve
		want    wanted
	}{
		"the master restarts last": {
			hosts:   hosts(installed, installed, installed, installed),
			reserve: whole,
		},
		"one named host reboots, and with --ignore-failing it is not watched": {
			hosts:   hosts(installed, installed, installed),
			restart: Restart{Only: "vm3", Reboots: true, IgnoreFailing: true},
			reserve: whole,
		},
		"a reboot drains the nodes in the user's programs on that host, and waits for them": {
			hosts:   hosts(installed, installed, installed).with(on("vm1", seesGuests)),
			restart: Restart{Only: "vm2", Reboots: true, IgnoreFailing: true},
			reserve: whole,
		},
		"a host that keeps the reserve from being whole restarts first": {
			hosts:   hosts(installed, installed, installed),
			reserve: Reserve{Blocked: []string{"10.0.0.3"}},
		},
		"a repeated restart skips the host that has restarted": {
			hosts:   hosts(installed, installed, installed).with(on("vm2", wasRestarted)),
			reserve: whole,
			want:    wanted{warning: "has done vm2"},
		},
		"a reboot does not skip a host that has only restarted": {
			hosts:   hosts(installed, installed, installed).with(on("vm2", wasRestarted)),
			restart: Restart{Reboots: true},
			reserve: whole,
		},
		"a restart of an unknown host is refused": {
			hosts:   hosts(installed, installed, installed),
			restart: Restart{Only: "vm9"},
			reserve: whole,
			want:    wanted{refusal: "vm9 is none of the hosts"},
		},
		"a restart is refused if a host is not installed": {
			hosts:   hosts(installed, installed, bare),
			reserve: whole,
			want:    wanted{refusal: "vm3: it is not installed"},
		},
	} {
		p, err := tt.restart.Plan(tt.hosts, tt.reserve)
		plans.checkCase(t, name, tt.want, p, err)
	}
	plans.checkSteps(t, "restart.txt")
}

func TestAMachineStopsOnlyIfTheOthersCanDoWithoutIt(t *testing.T) {
	t.Parallel()
	for blocked, want := range map[string]bool{"": false, "a": true, "b": false, "a b": false} {
		if got := (Reserve{Blocked: strings.Fields(blocked)}).MayStop("a"); got != want {
			t.Errorf("with %q not ready: %v", blocked, got)
		}
	}
}

func TestThePlanOfRemove(t *testing.T) {
	t.Parallel()
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts Hosts
		only  string // the host to remove; "" removes all
		want  wanted
	}{
		"a further node is drained and stopped before its removal": {
			hosts: hosts(installed, installed, installed, installed),
			only:  "vm4",
			want:  wanted{question: "jobs of vm4"},
		},
		"a removal names the nodes in the user's programs on that host": {
			hosts: hosts(installed, installed, installed, installed).with(on("vm1", seesGuests)),
			only:  "vm4",
			want:  wanted{question: "jobs of vm4", warning: "on vm4, and go on taking jobs until you stop them: mail."},
		},
		"removing one of the three machines is refused": {
			hosts: hosts(installed, installed, installed),
			only:  "vm2",
			want:  wanted{refusal: "is one of the three machines"},
		},
		"removing one of the three machines under another name is refused": {
			hosts: append(hosts(installed, installed, installed), Host{Name: "alias", Facts: installed(2).Facts}),
			only:  "alias",
			want:  wanted{refusal: "is one of the three machines"},
		},
		"removing all hosts stops the nodes, makes a last backup, and then stops the Sentinels": {
			hosts: hosts(installed, installed, installed),
			want:  wanted{question: "vm1, vm2, vm3"},
		},
		"a repeated removal drains only the host that still has a node": {
			hosts: hosts(bare, bare, installed).with(on("vm1", func(h *Host) { h.Backups = []Backup{{Name: "before-remove-1.rdb"}} })),
			want:  wanted{question: "Remove it?"},
		},
		"removing all hosts is refused if one of the three machines is not among them": {
			hosts: hosts(installed, installed, bare).with(on("vm3", leadsToUnknownMachine)),
			want:  wanted{refusal: "10.0.0.3, which is none of the hosts"},
		},
		"removing a node that the command did not set up is refused": {
			hosts: hosts(installed, installed, installed, bare).with(on("vm4", func(h *Host) { h.HasOtherNode = true })),
			only:  "vm4",
			want:  wanted{refusal: "did not set up"},
		},
	} {
		p, err := Remove(tt.hosts, tt.only)
		plans.checkCase(t, name, tt.want, p, err)
	}
	plans.checkSteps(t, "remove.txt")
}

func TestNotesNameWhatIsUnfinished(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change hostChange
		want   string // the beginning of the notes
	}{
		"a healthy host has no note": {change: func(*Host) {}},
		"an unfinished restore": {
			change: hasPlacedBackup("a"),
			want:   `vm4: a restore has not ended; continue it with "kelpie machines restore a"`,
		},
		"an unfinished upgrade": {change: hasUnfinishedUpgrade, want: "vm4: an upgrade has not ended"},
		"a stopped node":        {change: func(h *Host) { h.Nodes[0].State = "stopped" }, want: "vm4: its node vm4 does not run"},
		"a bare host":           {change: func(h *Host) { *h = bare(4) }, want: "vm4: it is not installed"},
	} {
		h := installed(4)
		tt.change(&h)
		if got := strings.Join(h.notes(), "\n"); !strings.HasPrefix(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestApplicationsGetHTTPSFromNodesWithACertificate(t *testing.T) {
	t.Parallel()
	p, _ := Apply{}.Plan(hosts(installed, installed, installed).with(onAll(func(h *Host) { h.HasTLS = true })))
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return slices.Equal(s.Call, []string{"print_variables", "https"}) }) {
		t.Errorf("steps %+v", p.Steps)
	}
}
