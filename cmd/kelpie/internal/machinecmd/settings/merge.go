package settings

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
)

// A new file of the operator is merged into the file of a host as in a three-way merge. Suppose that the last
// applied file said "workers: 10", and somebody has since set "workers: 50" on vm2 alone. If the new file still
// says 10, vm2 keeps its 50. If the new file says 20, vm2 gets 20, and the edit is reported as lost, so that the
// command can ask first.
//
// The base of the merge is the file that was applied last, of which each host keeps a copy. An edit that all three
// machines have alike also counts as part of the base.

// Host is a host with its settings files parsed.
type Host struct {
	plan.Host
	now     File // its kelpie.yaml, without the settings named in ofHost
	ofHost  File // those settings
	applied File // the operator's file that was applied last
}

// Hosts are the hosts of an installation.
type Hosts []Host

// Read parses the settings files in the facts of the hosts.
func Read(all plan.Hosts) (hosts Hosts, _ error) {
	for _, h := range all {
		now, err := Parse(scripts.SettingsFile, h.Settings)
		if err != nil {
			return nil, cli.Errorf(cli.ExitConfig, `correct the file there; "kelpie config check" helps`, "%s: %w", h.Name, err)
		}
		applied, _ := Parse("", h.Applied) // without this file, all settings count as edits by hand
		hosts = append(hosts, Host{h, now.shared(), now.only(ofHost...), applied})
	}
	return hosts, nil
}

// Own returns how the settings of the host differ from usual.
func (h Host) Own(usual File) []Difference { return Compare(usual, h.now) }

// HasSettings reports whether the host has settings. It is false for a new host, whose kelpie.yaml is missing or is
// still the file from the package.
func (h Host) HasSettings() bool { return h.IsConfigured || len(h.now) > 0 }

// files returns the settings of the configured ones among the three machines, or of all hosts if none of the three
// is configured.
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

// base returns the base of the merge for a host: the settings that were applied last, updated by the edits that all
// three machines have alike.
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
	Lost        []Difference // the differences that overwrite an edit by hand
	Own         []Difference // how the host still differs from the operator's file afterwards
}

// Apply merges the operator's file next into the file of a host. If an item has changed in both, the operator's
// value wins. It refuses to change the setting prefix of an installed host, because the jobs are stored under that
// prefix.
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
		// Keep the host's own order of the queues.
		merged = append(merged.where(func(name string) bool { return name != "queues" }), queues...)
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

// noteOf returns the text of applied.yaml. It is never empty, so that a host on which an empty file was applied can
// be told from a host on which none was.
func noteOf(f File) string { return "# The last settings of the operator's file.\n" + f.String() }

// ownOf returns the settings that belong to one host. For a new host it returns only those that the installation
// does not write itself, taken from an installed host if there is one.
func (all Hosts) ownOf(h Host) File {
	if h.HasSettings() {
		return h.ofHost
	}
	if i := slices.IndexFunc(all, func(other Host) bool { return other.IsConfigured }); i >= 0 {
		return all[i].ofHost.only("state_dir", "http_cert", "http_key", "http_plain")
	}
	return File{{scalar("state_dir"), scalar("/var/lib/kelpie")}}
}

// ForNewHosts returns the settings for hosts that have none yet. A new host would otherwise copy the whole file of
// another machine, including the edits that were meant for that machine alone. The result is empty unless a file of
// the operator has been applied before.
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
