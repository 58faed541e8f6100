package overview

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The reserve is the replicas and Sentinels that a failover of Redis needs. If part of it is missing, jobs still
// run normally, but the next failure of a machine causes an outage. So the reader inspects the reserve every 5 s.
// The rules here report what is missing and which machine is in trouble, except during an announced reboot.

const reserveEvery = 5 * time.Second

// AdviceReserve says what to do while the reserve is not whole.
func AdviceReserve(r *sentinel.Reserve) string {
	if !r.Confirmed {
		return `start the missing replicas and Sentinels, and give all servers the same users; "kelpie doctor" lists them`
	}
	var remedies []string
	for _, m := range r.Machines {
		if i := slices.IndexFunc(m.Troubles, func(t health.Trouble) bool { return t.Level == health.Blocks }); i >= 0 {
			remedies = append(remedies, "for "+m.Name+", "+m.Troubles[i].Remedy())
		}
	}
	if remedies == nil {
		remedies = []string{`wait a minute; "journalctl -u kelpie-redis -u kelpie-sentinel" on each machine says more`}
	}
	return "restart no other machine; " + strings.Join(remedies, "; ")
}

// DescribeLacks returns what the reserve lacks, as sentences.
func DescribeLacks(r *sentinel.Reserve) string {
	others := r.OtherLacks()
	named := view.Map(r.Lacks[:len(r.Lacks)-len(others)], func(lack string) string { return lack + "." }) // a name keeps its case
	return strings.Join(append(named, view.Map(others, sentence)...), " ")
}

// DescribeMachines returns a line such as "vm1 master, vm2 replica, vm3 down (stopped)".
func DescribeMachines(machines []health.Machine) string {
	return strings.Join(view.Map(machines, func(m health.Machine) string {
		if len(m.Troubles) == 0 || m.Troubles[0].Level == health.Warning {
			return m.Name + " " + m.Redis
		}
		return m.Name + " " + m.Redis + " (" + string(m.Troubles[0].Cause) + ")"
	}), ", ")
}

// WithNodes returns a copy of a reserve in which each machine carries the state of its own node. A machine without
// a keeper has no known name, and gets the name of its node.
func WithNodes(r *sentinel.Reserve, nodes []Node) *sentinel.Reserve {
	if r == nil || r.Machines == nil {
		return r
	}
	with := *r
	with.Machines = slices.Clone(r.Machines)
	for i := range with.Machines {
		m := &with.Machines[i]
		m.Node = "none"
		name := ""
		for _, n := range nodes {
			isHere := n.isOwnNodeOf(*m)
			if isHere && m.Node != string(Running) {
				m.Node, name = string(n.State), n.Name
			}
			if isHere && m.Name == m.Address {
				*m = m.Named(n.Name)
			}
		}
		*m = m.WithNodeTrouble(name)
	}
	slices.SortFunc(with.Machines, func(a, b health.Machine) int { return strings.Compare(a.Name, b.Name) })
	with.Lacks = append(append([]string{}, with.LacksOfMachines()...), r.OtherLacks()...)
	return &with
}

// isOwnNodeOf reports whether n is the node that the unit kelpie runs on a machine. Other nodes can have the same
// address: guests, which run in the user's own programs, and further instances of the unit kelpie@.
//
// A guest is recognized by its field Release, unless it is older than 1.10. The machine's own node normally has the
// name of the machine. If the operator has given it another name, it is recognized by its HTTP server, which
// "kelpie machines apply" always turns on.
func (n Node) isOwnNodeOf(m health.Machine) bool {
	const ownHTTPPort = ":9746"
	switch {
	case n.IsGuest():
		return false
	case n.Name == m.Name:
		return true
	case !strings.HasPrefix(n.Gossip, m.Address+":") && !strings.HasPrefix(n.HTTP, m.Address+":"):
		return false
	case strings.HasSuffix(n.HTTP, ownHTTPPort), m.Name == m.Address: // without a keeper, the machine's name is unknown
		return true
	}
	return n.HTTP != "" && !strings.HasPrefix(n.Name, m.Name+"-") // HOST-INSTANCE is the name of a further instance
}

// IsGuest reports that the node runs in a program of the user, and not in the command kelpie.
func (n Node) IsGuest() bool { return n.Release != "" }

// SurvivesLossOfNode reports that nodes work on at least two hosts.
func SurvivesLossOfNode(nodes []Node) bool {
	hosts := map[string]bool{}
	for _, n := range nodes {
		if n.State == Running {
			host, _, _ := net.SplitHostPort(n.Gossip) // "" without gossip
			hosts[cmp.Or(host, n.Name)] = true
		}
	}
	return len(hosts) >= 2
}

// readReserve inspects the replicas and Sentinels in the background, since a silent machine would
// delay the poll.
func (r *reader) readReserve(ctx context.Context) {
	if time.Since(r.reserveDue) > linger { // nobody has looked, so what is known is too old
		r.known.Reserve, r.inspected = nil, nil
	}
	select {
	case r.known.Reserve = <-r.inspected:
	default:
	}
	if r.store.Sentinel.IsUsed() && due(&r.reserveDue, reserveEvery) {
		inspected := make(chan *sentinel.Reserve, 1)
		r.inspected = inspected
		go func() { inspected <- r.store.Reserve(ctx) }()
	}
}

// plannedAbsence returns the silence with which "kelpie machines" has announced the reboot of a machine, if there is one.
func (j *judgement) plannedAbsence(m health.Machine) store.Silence {
	if silence := j.facts.silences[string(RuleReserve)+":"+m.Address]; silence.Until.After(j.At) {
		return silence
	}
	return store.Silence{}
}

// plannedLack returns the silence of an announced reboot, unless a machine without such an announcement also keeps
// the reserve from being whole.
func (j *judgement) plannedLack() (planned store.Silence) {
	for _, m := range j.Reserve.Machines {
		absence := j.plannedAbsence(m)
		blocks := slices.ContainsFunc(m.Troubles, func(t health.Trouble) bool { return t.Level == health.Blocks })
		if blocks && absence.Key == "" {
			return store.Silence{}
		}
		planned = cmp.Or(planned, absence)
	}
	return planned
}

func (j *judgement) reserveProblems() (all []Problem) {
	s := j.Snapshot
	if s.Reserve == nil {
		return nil
	}
	if !s.Reserve.Whole {
		all = append(all, Problem{
			Rule: RuleReserve, Action: ActionNodes, Advice: AdviceReserve(s.Reserve), Silence: j.plannedLack(),
			Title: "The reserve of Redis is not whole, so no further machine may fail.", Detail: DescribeLacks(s.Reserve),
		})
	}
	if len(s.Reserve.Machines) > 0 && s.Reserve.Machines[0].Node != "unknown" && !SurvivesLossOfNode(s.Nodes) {
		all = append(all, Problem{
			Key: string(RuleMachine) + ":all:" + string(health.NoNode), Rule: RuleMachine, Action: ActionNodes,
			Title:  "Nodes work on fewer than two hosts, so no machine may fail.",
			Advice: `start or resume the other nodes; "kelpie machines" has the commands`,
		})
	}
	for _, m := range s.Reserve.Machines {
		for _, t := range m.Troubles {
			if t.Level == health.Problem && t.Cause != health.Refusing { // RuleMemory names the jobs to purge
				key := string(RuleMachine) + ":" + m.Name + ":" + string(t.Cause)
				all = append(all, Problem{
					Key: key, Rule: RuleMachine, Action: ActionNodes, Title: m.Describe(t) + ".", Advice: t.Remedy(), Silence: j.plannedAbsence(m),
				})
			}
		}
	}
	return all
}
