package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// settingsFor gives the first n hosts the same settings.
func settingsFor(n int, s Settings) map[string]Settings {
	all := map[string]Settings{}
	for i := range n {
		all[bare(i+1).Name] = s
	}
	return all
}

func hasNoNode(h *Host) { h.Nodes = nil }

func TestThePlanOfSettings(t *testing.T) {
	t.Parallel()
	other, same := Settings{Text: "next", Applied: "next", Changes: true}, Settings{}
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts Hosts
		apply Apply
		want  wanted
	}{
		"all hosts check the file before the first reloads": {
			hosts: hosts(installed, installed, installed), apply: Apply{Settings: settingsFor(3, other)},
		},
		"a new host starts with the file before the others get it": {
			hosts: hosts(installed, installed, installed, bare), apply: Apply{Settings: settingsFor(4, other)},
		},
		"a new installation has the file before it is configured": {
			hosts: hosts(bare, bare, bare), apply: Apply{Packages: nearby, Settings: settingsFor(3, other)},
		},
		"nodes that a restore has held start with the file": {
			hosts: hosts(installed, installed, installed).with(onAll(hasNoNode)), apply: Apply{Settings: settingsFor(3, other)},
		},
		"the same file is reloaded, since a node may not have read it yet": {
			hosts: hosts(installed, installed, installed), apply: Apply{Settings: settingsFor(3, same)},
		},
		"a restore on small disks lowers maxmemory": {
			hosts: hosts(bare, bare, bare).with(onAll(hasFreeDiskMB(3500))),
			apply: Apply{Packages: nearby, Settings: settingsFor(3, other), Restore: &Restore{Name: "a.rdb", From: Source{File: "a.rdb"}}},
			want:  wanted{warning: "so maxmemory will be 557 MB"},
		},
	} {
		p, err := tt.apply.Plan(tt.hosts)
		plans.checkCase(t, name, tt.want, p, err)
	}
	p, err := Resume(hosts(installed, installed, installed).with(on("vm2", hasNoNode), on("vm1", func(h *Host) { h.HasPausedQueues = true })))
	plans.checkCase(t, "a resume starts the nodes that a restore has held", wanted{}, p, err)
	plans.checkSteps(t, "settings.txt")
}

func TestACommandIsNotedFromItsFirstChangeToItsEnd(t *testing.T) {
	t.Parallel()
	all := hosts(installed, installed, installed)
	for before, p := range map[string]Plan{
		"make sure that vm2 may stop": testkit.Must(Restart{}.Plan(all, Reserve{IsWhole: true})),
		"check the settings":          testkit.Must(Apply{Settings: settingsFor(3, Settings{Text: "next"})}.Plan(all)),
		"load a.rdb on trial":         testkit.Must(Apply{Restore: &Restore{Name: "a.rdb"}}.Plan(all)),
	} {
		p.Track(all, Unfinished{"kind", "line"})
		first := slices.IndexFunc(p.Steps, func(s Step) bool { return slices.Equal(s.Call, []string{scripts.Note, "unfinished-kind", "kind line"}) })
		if last := p.Steps[len(p.Steps)-1]; p.Steps[first-1].What != before || !slices.Equal(last.Call, []string{scripts.Forget, "unfinished-kind"}) {
			t.Errorf("the note comes after %q, and the last step is %q", p.Steps[first-1].What, last.Call)
		}
	}
	notes := all.with(onAll(hasUnfinishedUpgrade, func(h *Host) { h.Unfinished = ParseUnfinished("upgrade kelpie machines apply\n") })).Notes()
	if got := strings.Join(notes, "\n"); got != "a command is not finished; this continues it: kelpie machines apply" {
		t.Errorf("the notes are %q", got)
	}
}

func TestNoStepLeavesANodeDrained(t *testing.T) {
	t.Parallel()
	all := hosts(installed, installed, installed)
	for _, p := range []Plan{
		testkit.Must(Restart{}.Plan(all, Reserve{})), testkit.Must(Restart{Reboots: true}.Plan(all, Reserve{})), testkit.Must(Remove(all, "")),
		testkit.Must(Apply{Packages: given(older)}.Plan(all)), testkit.Must(Rotate(all, false, Fresh{})), testkit.Must(MoveToTLS(all, false, Fresh{})),
	} {
		turns := slices.DeleteFunc(p.Steps, func(s Step) bool { return len(s.Calls) == 0 || !strings.HasSuffix(s.Calls[0][0], scripts.Drain) })
		if len(turns) != 3 || len(turns[0].Calls) < 2 || turns[0].Rescue[0][0] != scripts.Resume {
			t.Errorf("the turns are %+v", turns)
		}
	}
}

func TestEachKeeperGetsTheSettingNotifyAfterAllNodesRun(t *testing.T) {
	t.Parallel()
	p, err := Apply{}.Plan(hosts(installed, installed, installed, installed))
	if err != nil {
		t.Fatal(err)
	}
	var given []string
	for _, s := range p.Steps {
		switch s.What {
		case "run the node":
			given = nil
		case "give the keeper the setting notify":
			given = append(given, s.Host)
		}
	}
	if got := strings.Join(given, " "); got != "vm1 vm2 vm3" {
		t.Errorf("it goes to %q", got)
	}
}
