package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// A command of "kelpie machines" that changes hosts first describes what it will do as data: a Plan, which is a
// list of Steps. So the same description serves for --dry-run, for the progress lines and for the real run, which
// package hosts carries out. Here are these types, and helpers that build the steps which several commands share.

// Plan is what a command does.
type Plan struct {
	Warnings []string
	Question string // the operator must agree first, unless it is ""
	Steps    []Step
	Held     []Step // only in a restore: these replace the remaining steps if a CheckSettings step finds faults

	begunAt int // the command is not noted as unfinished before this step; see Track
}

// Action says how a step is carried out, and which of its fields matter.
type Action int

// The actions.
const (
	Change        Action = iota // runs Call; after an interruption, the next command waits for its end
	Wait                        // runs Call, which may take long but does no harm if it outlives the command
	AwaitReserve                // waits until both replicas and all Sentinels are ready for a failover
	AwaitOthers                 // the same, but more briefly, and the machine at Address need not be ready
	Turn                        // the host runs Calls even if the connection breaks, and Rescue if one fails
	Reboot                      // a Turn that ends in a reboot; waits until the host is back
	Watch                       // watches Node for crashes and failing jobs
	Write                       // replaces File
	CheckSettings               // fails if a node would not start with File; without a Text, checks the file on the host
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
	Input   Source   // uploaded to the host before Call runs
	Output  Output
	Address string
	Node    Node
	File    File
	Remedy  string // advice for the operator if the step fails, where a repeat alone does not help

	Calls, Rescue [][]string
	Otherwise     []Step
	Undo          []Step // run if the step fails, or is interrupted by Ctrl-C
	Revert        []Step // run if the step fails, but not after Ctrl-C or a lost connection
}

// File is a file to be written or checked on a host.
type File struct {
	Path, Text string
	Before     string // if not "", the write fails unless the file still has this content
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

// afterJobs returns the step that drains the nodes of a host, waits for their jobs, and then runs calls. The host
// finishes this step even if the operator's connection breaks, and resumes the nodes if a call fails, so no node
// stays drained. drain is scripts.Drain or scripts.TryDrain.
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

// onUnits returns a call of a shell function whose arguments are the systemd units of the host's nodes.
func (h Host) onUnits(function string) []string { return append([]string{function}, h.units()...) }

// restartAfterJobs returns the steps that restart the nodes of a host without interrupting a job, and wait until
// they take jobs again.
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
