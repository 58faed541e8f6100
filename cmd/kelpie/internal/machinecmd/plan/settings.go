package plan

import (
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Settings are the next files of a host. Package settings makes them.
type Settings struct {
	Text    string // of kelpie.yaml
	Applied string // the part of it that is not the host's own
	Before  string // the same part of the present kelpie.yaml
	Changes bool   // Text has other values than the present file
}

// runsNode reports that the node of kelpie.yaml runs.
func (h Host) runsNode() bool {
	return slices.ContainsFunc(h.Nodes, func(n Node) bool { return n.Unit == mainUnit && n.State != "stopped" })
}

const mainUnit = "kelpie"

// reloads reports that a running node gets settings.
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

// checkSettings lets all hosts check their next file before one gets it. Then it notes what their present files
// share, since a repeat could no longer tell that from the settings of their own.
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

// writeIdleSettings comes before a new host is configured, which needs its prefix.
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

// rollOutSettings also reloads a file that has not changed, since the node may not have read it yet.
// A node that gets worse goes back to its former settings.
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
