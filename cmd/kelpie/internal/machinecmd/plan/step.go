package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Plan is what a command does.
type Plan struct {
	Warnings []string
	Question string // the operator must agree first, unless it is ""
	Steps    []Step
	Held     []Step // of a restore: they take the place of the rest if a step CheckSettings finds faults

	begunAt int // the first step that the status reports as unfinished; see Track
}

// Action is a sort of step.
type Action int

// The actions.
const (
	Change        Action = iota // runs Call
	Wait                        // runs Call, which may take long and is harmless after an interruption
	AwaitReserve                // until it is whole
	AwaitOthers                 // until the reserve needs nothing but the machine of Address
	Turn                        // the host runs Calls by itself, and Rescue if one fails
	Reboot                      // a Turn after which the host boots
	Watch                       // judges the rollout at Node
	Write                       // replaces File
	CheckSettings               // fails if a node would not start with File; without a text, with the one that is there
	Reload                      // lets the node read its settings, and runs Otherwise if they need a restart
)

// Output says who gets what a step prints.
type Output int

// The outputs.
const (
	Hidden   Output = iota // it is shown only after a failure
	Messages               // its standard error is progress
	Shown                  // its standard output is progress
	Result                 // its standard output is the result of the command
)

// Step is one action on one host.
type Step struct {
	Host    string
	What    string // such as "install Redis"
	IsQuiet bool   // it is named only if it fails
	Action  Action
	Call    []string // a function of the scripts, and its arguments
	Input   Source   // uploaded first
	Output  Output
	Address string
	Node    Node
	File    File
	Remedy  string // after its failure, if a repeat alone does not help

	Calls, Rescue [][]string
	Otherwise     []Step
	Undo          []Step // after its failure, or Ctrl-C
	Revert        []Step // only after its failure
}

// File is a text for a host.
type File struct {
	Path, Text string
	Before     string // what the host must still have there, unless it is ""
}

// Source is a file of this computer, or the output of a function on a host.
type Source struct {
	File string
	Host string
	Call []string
}

func (h Host) step(what string, call ...string) Step {
	return Step{Host: h.Name, What: what, Call: call}
}

func (s Step) quiet() Step              { s.IsQuiet = true; return s }
func (s Step) as(a Action) Step         { s.Action = a; return s }
func (s Step) reading(from Source) Step { s.Input = from; return s }
func (s Step) printing(o Output) Step   { s.Output = o; return s }

func (h Host) output(call ...string) Source { return Source{Host: h.Name, Call: call} }

// Copy returns a file of a host as a source.
func (h Host) Copy(path string) Source { return h.output("cat", path) }

func (p *Plan) add(steps ...Step) { p.Steps = append(p.Steps, steps...) }

// addWithUndo adds steps after whose failure the undo steps run.
func (p *Plan) addWithUndo(undo []Step, steps ...Step) {
	for _, s := range steps {
		s.Undo = undo
		p.add(s)
	}
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// AwaitReserve returns the step that waits until any one machine may fail.
func (h Host) AwaitReserve() Step {
	return h.step("wait until both replicas and all Sentinels are ready").as(AwaitReserve)
}

// afterJobs returns the step that lets the jobs of a host finish, and then runs calls. It goes on without
// the operator, so no node stays drained. drain is scripts.Drain or scripts.TryDrain.
func (h Host) afterJobs(drain, what string, calls ...[]string) Step {
	s := Step{Host: h.Name, What: what, Action: Turn, Output: Messages}
	var names []string
	for _, n := range h.Nodes {
		names = append(names, n.Name)
		s.Calls = append(s.Calls, []string{drain, n.Unit, n.Config, n.Name})
		s.Rescue = append(s.Rescue, []string{scripts.Resume, n.Config, n.Name})
	}
	if names != nil {
		s.What = "let the jobs of node " + strings.Join(names, " and ") + " finish, and " + what
	}
	s.Calls = slices.Concat(s.Calls, calls)
	return s
}

// onUnits returns the call of a function with the units of the nodes.
func (h Host) onUnits(function string) []string { return append([]string{function}, h.units()...) }

// restartAfterJobs restarts the nodes of a host without interrupting a job.
func (h Host) restartAfterJobs() []Step {
	return append([]Step{h.afterJobs(scripts.Drain, "restart it", h.onUnits(scripts.RestartUnits))}, h.AwaitNodes()...)
}

// AwaitNodes returns the steps that wait until the nodes of a host take jobs.
func (h Host) AwaitNodes() (steps []Step) {
	for _, n := range h.Nodes {
		steps = append(steps, h.step("wait until node "+n.Name+" takes jobs", scripts.AwaitNode, n.Unit, n.Config, n.Name).as(Wait))
	}
	return steps
}

func (h Host) watches() (steps []Step) {
	for _, n := range h.Nodes {
		steps = append(steps, Step{Host: h.Name, What: "watch node " + n.Name + " for crashes and failures", Action: Watch, Node: n})
	}
	return steps
}

func (h Host) configChecks() (steps []Step) {
	for _, n := range h.Nodes {
		steps = append(steps, h.step("accept "+n.Config, scripts.CheckConfig, n.Config).as(Wait).quiet())
	}
	return steps
}
