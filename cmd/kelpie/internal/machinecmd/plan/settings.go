package plan

import (
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// "kelpie machines apply --settings" gives all nodes new settings, and a mistake in them must not take all nodes
// down. So every installed host checks its new file before any host gets it. Then the running nodes reload one at a
// time, and each is watched. If a node then crashes or fails its jobs, it gets its former file back, and the
// command stops.
//
// The kelpie.yaml of a host has a shared part, which comes from the operator's file, and settings of the host's
// own, such as its addresses. The host keeps a copy of the shared part in applied.yaml, so that the next command
// can tell the two apart.

// Settings are the new settings of one host, as package settings has merged them.
type Settings struct {
	Text    string // the whole new kelpie.yaml
	Applied string // the shared part of Text
	Before  string // the shared part of the present kelpie.yaml
	Changes bool   // Text has other values than the present file
}

// runsNode reports whether the host's main node runs, which is the node that reads kelpie.yaml.
func (h Host) runsNode() bool {
	return slices.ContainsFunc(h.Nodes, func(n Node) bool { return n.Unit == mainUnit && n.State != "stopped" })
}

const mainUnit = "kelpie"

// reloads reports whether the host gets settings while its main node runs, so that the node must reload them.
func (s *applyPlanner) reloads(h Host) bool {
	_, gets := s.Settings[h.Name]
	return gets && h.IsConfigured && h.runsNode()
}

func (h Host) write(what string, f File) Step {
	return Step{Host: h.Name, What: what, Action: Write, File: f}
}

func (h Host) noteApplied(text string) Step {
	return h.write("note which settings are its own", File{Path: scripts.AppliedFile, Text: text}).quiet()
}

// checkSettings lets all installed hosts check their new file. Then each host notes the shared part of its present
// file, unless applied.yaml has it already. Once some hosts have the new file, a repeated command could no longer
// find that part by comparing the hosts.
func (s *applyPlanner) checkSettings() error {
	var notes []Step
	for _, h := range s.all {
		next, gets := s.Settings[h.Name]
		if gets && h.IsConfigured && h.Version != "" {
			s.plan.add(Step{
				Host: h.Name, What: "check the settings", Action: CheckSettings, File: File{Path: scripts.TrialFile, Text: next.Text},
				Remedy: "no host has got these settings; correct the file, or give the host what it names",
			})
		}
		if gets && h.IsConfigured && next.Before != h.Applied {
			notes = append(notes, h.noteApplied(next.Before))
		}
	}
	s.plan.add(notes...)
	return nil
}

// writeIdleSettings writes the settings of the hosts whose node is not running. It comes before a new host is
// configured, because that needs the setting prefix.
func (s *applyPlanner) writeIdleSettings() error {
	for _, h := range s.all {
		if next, gets := s.Settings[h.Name]; gets && !s.reloads(h) {
			s.plan.add(h.writeSettings(next)...)
		}
	}
	return nil
}

func (h Host) writeSettings(next Settings) (steps []Step) {
	if h.IsConfigured && next.Text != h.Settings {
		steps = append(steps, h.write("keep the former settings", File{Path: scripts.FormerFile, Text: h.Settings}).quiet())
	}
	if next.Text != h.Settings {
		steps = append(steps, h.write("write the settings", File{scripts.SettingsFile, next.Text, h.Settings}))
	}
	if next.Applied != "" {
		steps = append(steps, h.noteApplied(next.Applied))
	}
	return steps
}

// rollOutSettings writes the settings of a host whose node runs, and lets the node reload them, or restart if a
// setting needs that. It reloads even an unchanged file, because an interrupted run may have written the file
// without a reload. If the reload or the watch after it fails, the host goes back to its former settings.
func (s *applyPlanner) rollOutSettings(h Host) {
	next := s.Settings[h.Name]
	s.plan.add(h.writeSettings(next)...)
	h.Nodes = slices.DeleteFunc(slices.Clone(h.Nodes), func(n Node) bool { return n.Unit != mainUnit })
	reload := Step{Host: h.Name, What: "reload the settings", Action: Reload, Otherwise: h.restartAfterJobs()}
	steps := []Step{reload}
	if !s.IgnoreFailing {
		steps = append(steps, h.watches()...)
	}
	for _, step := range steps {
		if next.Changes {
			step.Revert = []Step{
				h.write("go back to the former settings", File{scripts.SettingsFile, h.Settings, next.Text}),
				h.noteApplied(next.Before), reload,
			}
		}
		s.plan.add(step)
	}
}
