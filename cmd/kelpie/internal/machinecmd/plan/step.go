package plan

import "fmt"

// Plan is what a command does.
type Plan struct {
	Warnings []string
	Question string // the operator must agree first, unless it is ""
	Steps    []Step
}

// Action is a sort of step.
type Action int

// The actions.
const (
	Change       Action = iota // runs Call
	Wait                       // runs Call, which may take long and is harmless after an interruption
	AwaitReserve               // until it is whole
	AwaitOthers                // until the reserve needs nothing but the machine of Address
	Reboot
	Watch // judges the rollout at Node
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
	Undo    []Step // after its failure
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

// drains returns a step for each node, and the steps that let them take jobs again.
func (h Host) drains(function string) (steps, undo []Step) {
	for _, n := range h.Nodes {
		steps = append(steps, h.step("let the jobs of node "+n.Name+" finish", function, n.Unit, n.Config, n.Name).as(Wait).printing(Messages))
		undo = append(undo, h.step("let node "+n.Name+" take jobs again", "resume", n.Config, n.Name))
	}
	return steps, undo
}

// AwaitNodes returns the steps that wait until the nodes of a host take jobs.
func (h Host) AwaitNodes() (steps []Step) {
	for _, n := range h.Nodes {
		steps = append(steps, h.step("wait until node "+n.Name+" takes jobs", "await_node", n.Unit, n.Config, n.Name).as(Wait))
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
		steps = append(steps, h.step("accept "+n.Config, "check_config", n.Config).as(Wait).quiet())
	}
	return steps
}

// NameOtherNodes returns the step that warns of live nodes on none of the hosts.
func (all Hosts) NameOtherNodes() Step {
	call := []string{"name_other_nodes"}
	for _, h := range all {
		for _, n := range h.Nodes {
			call = append(call, n.Name)
		}
	}
	return all[0].step("list the nodes", call...).as(Wait).printing(Messages).quiet()
}
