package settings

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
)

// Host has the files of one.
type Host struct {
	plan.Host
	now     File // without those of ofHost
	ofHost  File
	applied File
}

// Hosts are those of an installation.
type Hosts []Host

// Read parses the files that a look has found.
func Read(all plan.Hosts) (hosts Hosts, _ error) {
	for _, h := range all {
		now, err := Parse(scripts.SettingsFile, h.Settings)
		if err != nil {
			return nil, cli.Errorf(cli.ExitConfig, `correct the file there; "kelpie config check" helps`, "%s: %w", h.Name, err)
		}
		applied, _ := Parse("", h.Applied) // without it, all counts as an edit by hand
		hosts = append(hosts, Host{h, now.shared(), now.only(ofHost...), applied})
	}
	return hosts, nil
}

// Own returns how the settings of a host differ from others.
func (h Host) Own(usual File) []Difference { return Compare(usual, h.now) }

// HasSettings is false for the file that the package brings.
func (h Host) HasSettings() bool { return h.IsConfigured || len(h.now) > 0 }

// files returns those of the three machines, or of all hosts if none of these is installed.
func (all Hosts) files() (files []File) {
	for _, h := range all {
		if h.IsServer && h.IsConfigured {
			files = append(files, h.now)
		}
	}
	if files == nil {
		return cli.Map(all, func(h Host) File { return h.now })
	}
	return files
}

// Usual returns the settings that most of the three machines have.
func (all Hosts) Usual() File { return usual(all.files()) }

func usual(files []File) File {
	indexes := cli.Map(files, File.index)
	return combine(func(id id) item {
		for _, one := range indexes {
			if 2*count(indexes, id, one[id].value) > len(files) {
				return one[id]
			}
		}
		return item{}
	}, files...)
}

func count(indexes []index, id id, value string) (n int) {
	for _, one := range indexes {
		if one[id].value == value {
			n++
		}
	}
	return n
}

// base returns the settings of a host that are not its own: those that were applied last, and the edits
// that all three machines have alike.
func (all Hosts) base(h Host) File {
	machines, now, applied := cli.Map(all.files(), File.index), h.now.index(), h.applied.index()
	return combine(func(id id) item {
		if count(machines, id, now[id].value) == len(machines) {
			return now[id]
		}
		return applied[id]
	}, h.applied, h.now)
}

// Change is what a file of the operator does to a host.
type Change struct {
	plan.Settings
	Differences []Difference
	Lost        []Difference // edits by hand among them
	Own         []Difference // from the file, afterwards
}

// Apply merges the operator's file into that of a host. If both have changed an item, the operator's wins.
func (all Hosts) Apply(next File, h Host) (c Change, _ error) {
	next = next.withSecretsOf(h.now)
	base := all.base(h)
	if !h.HasSettings() {
		base = nil
	}
	wanted, now, before, applied := next.index(), h.now.index(), base.index(), h.applied.index()
	merged := combine(func(id id) item {
		if wanted[id].value == before[id].value {
			return now[id]
		}
		return wanted[id]
	}, next, h.now)
	if queues := h.now.only("queues"); Compare(base.only("queues"), next.only("queues")) == nil && Compare(queues, merged.only("queues")) != nil {
		merged = append(merged.where(func(name string) bool { return name != "queues" }), queues...) // in the host's own order
	}
	c.Differences, c.Own = Compare(h.now, merged), Compare(next, merged)
	after := merged.index()
	for _, id := range idsOf(h.now, h.applied) {
		if isEdited := now[id].value != applied[id].value; isEdited && after[id].value != now[id].value {
			c.Lost = append(c.Lost, differenceOf(id, now, after))
		}
	}
	if h.IsConfigured && after.prefix() != now.prefix() {
		return c, fmt.Errorf("%s: its jobs are stored under the prefix %s, which cannot change. Write prefix: %[2]s", h.Name, now.prefix())
	}
	c.Settings = plan.Settings{Text: forHost(merged, all.ownOf(h)), Applied: noteOf(next), Before: noteOf(base), Changes: len(c.Differences) > 0}
	return c, nil
}

func (x index) prefix() string {
	if i := x[id{setting: "prefix"}]; i.node != nil {
		return i.node.Value
	}
	return nodeFlags()["prefix"].String()
}

// noteOf is never empty, so that a host with a note can be told from one without.
func noteOf(f File) string { return "# The last settings of the operator's file.\n" + f.String() }

// ownOf returns what belongs to a host. A new one gets what the installation does not write for it.
func (all Hosts) ownOf(h Host) File {
	if h.HasSettings() {
		return h.ofHost
	}
	if i := slices.IndexFunc(all, func(other Host) bool { return other.IsConfigured }); i >= 0 {
		return all[i].ofHost.only("state_dir", "http_cert", "http_key", "http_plain")
	}
	return File{{scalar("state_dir"), scalar("/var/lib/kelpie")}}
}

// ForNewHosts keeps a new host from getting the own settings of the machine that it copies. It does nothing
// unless a file of the operator has been applied.
func (all Hosts) ForNewHosts() map[string]plan.Settings {
	given := map[string]plan.Settings{}
	i := slices.IndexFunc(all, func(h Host) bool { return h.IsConfigured && h.Applied != "" })
	for _, h := range all {
		if i >= 0 && !h.HasSettings() {
			given[h.Name] = plan.Settings{Text: forHost(all.base(all[i]), all.ownOf(h)), Applied: all[i].Applied}
		}
	}
	return given
}
