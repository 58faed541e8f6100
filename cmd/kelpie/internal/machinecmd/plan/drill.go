package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Drill holds the steps that "kelpie machines drill" takes on the hosts, to simulate the failure of each machine in
// turn. Other commands run a Plan from top to bottom. A drill keeps its steps in named groups instead, because
// package drill must run test jobs and take measurements between them.
type Drill struct {
	Prepare, CleanUp []Step
	Rounds           []Round
}

// Round holds the steps that simulate the failure of one machine. Check makes sure that the cluster is ready for a
// failover. Silence freezes the machine's programs, Kill ends them so that systemd starts them again, and Return
// waits until they work.
type Round struct {
	Host                 Host
	Check, Silence, Kill Step
	Return               []Step
}

// NewDrill returns the steps of a drill. The master's round comes last, so that only one failover is needed. token
// is the line that the drill's token gets in the token files.
func NewDrill(all Hosts, token string) (d Drill, _ error) {
	if err := all.CheckInstalled(); err != nil {
		return d, err
	}
	servers := all.Servers()
	slices.SortStableFunc(servers, func(a, b Host) int { return cmp.Compare(turnOf(a, Reserve{}), turnOf(b, Reserve{})) })
	check := servers[0].step("make sure that any one machine may fail").as(AwaitOthers)
	d.Prepare = []Step{check, servers[0].step("delete the jobs of an earlier drill", scripts.PurgeDrillQueue).quiet()}
	for _, h := range servers {
		if h.HTTP == "" || !slices.ContainsFunc(h.Nodes, func(n Node) bool { return n.Unit == "kelpie" && n.State != "stopped" }) {
			return d, fmt.Errorf("%s: a drill needs a node that runs, and has the setting http", h.Name)
		}
		d.Prepare = append(d.Prepare, h.step("add the token of the drill", scripts.SetDrillToken, token))
		d.CleanUp = append(d.CleanUp, h.step("delete the token of the drill", scripts.SetDrillToken))
		d.Rounds = append(d.Rounds, Round{
			Host: h, Check: check.quiet(),
			Silence: h.step("freeze Redis, the Sentinel and the node, until work goes on without them", scripts.SilenceMachine),
			Kill:    h.step("kill them, so that they start again", scripts.KillMachine),
			Return:  append([]Step{h.AwaitReserve()}, h.AwaitNodes()...),
		})
	}
	d.CleanUp = append(d.CleanUp, servers[0].step("remove the queue of the drill, which takes a minute", scripts.RemoveDrillQueue))
	return d, nil
}

// Plan returns all steps as one list, for the question to the operator and for a dry run.
func (d Drill) Plan() (p Plan) {
	p.Question = "This kills Redis, the Sentinel and the node of each machine in turn, within about two minutes. Running jobs of your application " +
		"are interrupted, and those with one attempt become dead. Start the drill?"
	p.add(d.Prepare...)
	for _, r := range d.Rounds {
		p.add(r.Check, r.Silence, r.Kill)
		p.add(r.Return...)
	}
	p.add(d.CleanUp...)
	return p
}
