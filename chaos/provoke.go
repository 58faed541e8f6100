package chaos

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/queue"
)

// Some bugs show only in a situation that random work meets by luck, such as the cancel of a job whose node has
// just died. A scenario lists such situations among its needs, and the run is UNKNOWN if they did not occur. So the
// run creates them on purpose, with calls that are timed to its faults.

// provoker makes those calls. They do not pass through a proxy, so no fault that drops or repeats commands hits
// them.
//
// After a node is killed, its jobs and its lock stay untouched until it has been silent for Settings.Silence. So a
// call right after the kill comes before the recovery.
type provoker struct {
	flowOperator
	plan  *history.Run
	flows []string // the ids of the flows that it has started
}

// noteKill passes the event of a kill on to provoke. It never blocks.
func (r *run) noteKill(e history.FaultEvent) {
	if e.Kind != "kill" || e.Phase != history.Hit {
		return
	}
	select {
	case r.kills <- e:
	default:
	}
}

// provoke creates the situations that the scenario needs, until the run's duration is over. Their names are in
// chaos/internal/evidence.
func (r *run) provoke(ctx context.Context) error {
	calls, err := history.Append(filepath.Join(r.Dir, history.ClientFile))
	if err != nil {
		return err
	}
	defer calls.Close()
	p := &provoker{flowOperator: flowOperator{name: "provoker", space: r.space, calls: calls}, plan: &r.plan}
	defer func() { r.provokedFlows = p.flows }()
	planned, cancel := context.WithDeadline(ctx, r.begin.Add(r.plan.Settings.Duration))
	defer cancel()
	if p.needs(evidence.RemovalBeforeStep) {
		err = p.removeBeforeStep(ctx)
	}
	beforeLostLooks := p.lostLooksTimer(r.begin)
	for err == nil && planned.Err() == nil {
		select {
		case <-beforeLostLooks:
			err = p.endDuringLostLooks(ctx)
		case kill := <-r.kills:
			err = p.afterKill(ctx, kill)
		case <-planned.Done():
		}
	}
	return err
}

func (p *provoker) needs(name string) bool { return p.plan.Needs[name] > 0 }

func (p *provoker) afterKill(ctx context.Context, kill history.FaultEvent) error {
	if p.needs(evidence.CancelOfMissingJob) && kill.Sweeper {
		if err := p.cancelNewFlow(ctx); err != nil {
			return err
		}
	}
	if p.needs(evidence.CancelOnDeadNode) && len(kill.Held) > 0 {
		return p.cancelJob(ctx, kill.Held[0])
	}
	return nil
}

// removeBeforeStep starts a flow whose first job removes itself.
func (p *provoker) removeBeforeStep(ctx context.Context) error {
	f := p.newChain()
	f.Tasks[0][0].BeforeRetry = load.RemoveSelf
	return p.operate(ctx, ctx, f)
}

// lostLooksLead is how long before the planned loss of replies endDuringLostLooks starts its flows. A "look" is the
// call flowlook.lua, with which the sweeper asks how the jobs of flows have ended.
const lostLooksLead = 2 * time.Second

// lostLooksTimer fires lostLooksLead before the replies of flowlook.lua get lost. It is nil if the
// scenario does not need that.
func (p *provoker) lostLooksTimer(begin time.Time) <-chan time.Time {
	for _, f := range p.plan.Plan {
		if p.needs(evidence.EndDuringLostLooks) && f.Kind == "drop-reply" && f.Script == "flowlook" {
			return time.After(time.Until(begin.Add(f.At - lostLooksLead)))
		}
	}
	return nil
}

// endDuringLostLooks starts flows whose first jobs complete one after the other while the replies to looks get
// lost. The jobs must be running before the fault, because the sweeper enqueues no job during it. They run for an
// extra heartbeat, because the fault can begin that much later than planned.
func (p *provoker) endDuringLostLooks(ctx context.Context) error {
	const count, gap = 8, 200 * time.Millisecond
	for i := range count {
		f := p.newChain()
		f.Tasks[0][0].Run = lostLooksLead + p.plan.Settings.Heartbeat + time.Duration(i)*gap
		if err := p.operate(ctx, ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// cancelNewFlow starts a flow and cancels it at once.
func (p *provoker) cancelNewFlow(ctx context.Context) error {
	f := p.newChain()
	f.Calls = []load.FlowCall{{Verb: history.CancelFlow, Pause: time.Millisecond}} // 0 would wait for its end
	return p.operate(ctx, ctx, f)
}

// newChain plans a flow of two steps with one job each, and notes its id. The second step needs the
// completion of the first.
func (p *provoker) newChain() load.Flow {
	q := p.plan.Settings.Queues[0]
	f := load.Flow{ID: fmt.Sprintf("provoked-%d", len(p.flows)+1)}
	f.Steps = []history.FlowStep{
		{Name: "first", Queue: q, Jobs: 1, When: "completed"},
		{Name: "second", Queue: q, Jobs: 1, When: "completed", After: []string{"first"}},
	}
	for _, s := range f.Steps {
		f.Requests = append(f.Requests, queue.Request{Kind: load.Kind.Name(), JobOptions: queue.JobOptions{Queue: q}})
		f.Tasks = append(f.Tasks, []load.Task{{Flow: s.Job(0)}})
	}
	p.flows = append(p.flows, f.ID)
	return f
}

// cancelJob cancels the job "<queue>/<id>".
func (p *provoker) cancelJob(ctx context.Context, job string) error {
	op := history.Op{Verb: load.Cancel}
	op.Queue, op.ID, _ = strings.Cut(job, "/")
	op, err := p.invoke(op)
	if err != nil {
		return err
	}
	state, err := p.space.Cancel(ctx, op.Queue, op.ID)
	end := load.Ended(op, op.ID, err)
	end.State = string(state)
	return p.calls.Write(end)
}
