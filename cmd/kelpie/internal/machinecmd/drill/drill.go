// Package drill tests on a real installation that any one of the three machines may fail. It freezes and then kills
// the programs of each machine in turn, while test jobs run. The drill passes if no job is lost and work pauses
// only briefly.
//
// For each machine, this program opens an SSH tunnel to the node, enqueues jobs through it, and runs them as a pull
// worker. So the test jobs take the same path as the jobs of an application, and all times are measured with one
// clock.
package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/lab/ledger"
)

const (
	pauseLimit    = 30 * time.Second // the longest pause of work that passes: time for three elections of a master
	recoveryLimit = 45 * time.Second // pauseLimit plus a node's lease; a frozen machine comes back after 60 s
	shortPause    = 10 * time.Second // during a pause up to this long, healthy nodes keep their jobs
	startWithin   = 30 * time.Second
)

// Verdict is the result of a drill.
type Verdict struct {
	Verdict  string   `json:"verdict"` // PASS or FAIL
	Broken   []string `json:"broken"`  // a sentence for each promise that was broken
	Accepted int      `json:"accepted"`
	Lost     int      `json:"lost"`
	Repeated int      `json:"repeated"`
	Machines []Round  `json:"machines"`
}

// Round is what was measured during the simulated failure of one machine.
type Round struct {
	Host        string `json:"host"`
	Redis       string `json:"redis"` // master or replica
	Interrupted int    `json:"interrupted"`
	PauseMS     int64  `json:"pause_ms"`
	RecoveryMS  *int64 `json:"recovery_ms"` // until its jobs ran again; nil if one of them never did
	WholeMS     int64  `json:"whole_ms"`    // until the cluster was ready for the next failure
}

// NewToken returns a token that may use only the queue of the drill, and its line for the token files.
func NewToken() (secret, line string) {
	return access.NewToken(access.Caller{Name: name, Roles: []access.Role{access.Enqueue, access.Work}, Queues: []string{name}})
}

// drill is the state of Run. Its maps are keyed by host name. Closing the channel "enough" ends the enqueues.
type drill struct {
	*hosts.Operator
	book    *book
	workers map[string]*worker
	stops   map[string]func()
	enough  chan struct{}
	v       Verdict
}

// Run carries out a drill. It cleans up afterwards, also after an error or Ctrl-C. If an error stops the drill
// before its end, the verdict is empty. An error of the clean-up is returned together with the verdict.
func Run(ctx context.Context, o *hosts.Operator, steps plan.Drill, token string) (_ Verdict, err error) {
	d := &drill{Operator: o, book: newBook(), workers: map[string]*worker{}, stops: map[string]func(){}, enough: make(chan struct{})}
	if _, err := o.Run(ctx, steps.Prepare[0]); err != nil {
		return Verdict{}, err
	}
	defer context.AfterFunc(ctx, func() { o.Say("", "interrupted: cleaning up; a second Ctrl-C leaves that to the next drill") })()
	defer func() {
		for _, stop := range d.stops {
			stop()
		}
		err = cmp.Or(err, d.anyway(ctx, steps.CleanUp...))
	}()
	if _, err := o.Run(ctx, steps.Prepare[1:]...); err != nil {
		return Verdict{}, err
	}
	if err := d.startWork(ctx, steps.Rounds, token); err != nil {
		return Verdict{}, err
	}
	for _, r := range steps.Rounds {
		if err := d.round(ctx, r); err != nil {
			return Verdict{}, err
		}
		if d.v.Broken != nil {
			break
		}
	}
	d.judge(ctx)
	return d.v, context.Cause(ctx)
}

// anyway runs all the steps, even if ctx has ended or an earlier step has failed. It is for steps that put the
// machines back in order.
func (d *drill) anyway(ctx context.Context, steps ...plan.Step) (all error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Minute)
	defer cancel()
	for _, s := range steps {
		d.Say(s.Host, s.What)
		if err := d.Call(ctx, s.Host, nil, s.Call...); err != nil {
			all = errors.Join(all, fmt.Errorf("%s: could not %s: %w", s.Host, s.What, err))
		}
	}
	return all
}

// startWork starts a worker for each machine, and waits until each has completed a job. So a tunnel that does not
// work ends the drill before anything is killed.
func (d *drill) startWork(ctx context.Context, rounds []plan.Round, token string) error {
	for _, r := range rounds {
		h := r.Host
		address := h.HTTP
		if ip, port, _ := net.SplitHostPort(address); ip == "" || net.ParseIP(ip).IsUnspecified() {
			address = net.JoinHostPort(h.Address(), port)
		}
		dial := func(stderr io.Writer) (net.Conn, error) { return d.Dial(h.Name, address, stderr) }
		d.workers[h.Name] = newWorker(h.Name, plan.Hosts{h}.Scheme()+"://"+address+"/v1", token, d.book, dial)
		d.start(ctx, h.Name)
	}
	for _, r := range rounds {
		w := d.workers[r.Host.Name]
		d.Say(w.host, "run jobs through its node")
		if !await(ctx, startWithin, w.hasCompleted.Load) {
			why := cmp.Or(w.lastError.Load(), new("no job has come"))
			return cmp.Or(context.Cause(ctx), fmt.Errorf("%s: could not run a job through an ssh tunnel to its node, so nothing was killed: %s", w.host, *why))
		}
	}
	return nil
}

func (d *drill) start(ctx context.Context, host string) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		d.workers[host].work(ctx, d.enough)
	}()
	d.stops[host] = func() {
		cancel()
		<-ended
	}
}

// round simulates the failure of one machine. It freezes the machine's programs, waits until work goes on without
// them and the interrupted jobs have started again, and then kills the programs so that systemd restarts them. A
// broken promise goes into the verdict, and is not returned as an error.
func (d *drill) round(ctx context.Context, r plan.Round) error {
	host := r.Host.Name
	if _, err := d.Operator.Run(ctx, r.Check); err != nil {
		return err
	}
	// A kill that interrupts no job proves nothing, and fails the drill.
	await(ctx, startWithin, func() bool { return d.book.hasJustStarted(host) })
	d.stops[host]()
	kill := d.book.kill(host)
	_, err := d.Operator.Run(ctx, r.Silence)
	silent := time.Now()
	goesOn := func() bool { return d.book.hasCompletedSince(silent) }
	if err == nil {
		await(ctx, recoveryLimit, func() bool { return goesOn() && d.book.recovery(kill) != ledger.Never })
	}
	wentOn, recovery := goesOn(), d.book.recovery(kill)
	if err := cmp.Or(err, d.anyway(ctx, r.Kill), context.Cause(ctx)); err != nil {
		return err
	}
	if !wentOn {
		d.broken("no job was completed while %s was away", host)
	}
	if fault := kill.Fault(recovery, recoveryLimit); fault != "" {
		d.broken("%s", fault)
	}
	if _, err := d.Operator.Run(ctx, r.Return...); ctx.Err() != nil {
		return err
	} else if err != nil {
		d.broken("%v", err)
	}
	d.start(ctx, host)
	d.note(r.Host, kill, recovery)
	return nil
}

// note adds the measurements of a round to the verdict.
func (d *drill) note(h plan.Host, kill ledger.Kill, recovery time.Duration) {
	pause := d.book.longestPause(kill.At)
	if pause > pauseLimit {
		d.broken("the death of %s paused work for %.0f s: must be under %v", h.Name, pause.Seconds(), pauseLimit)
	}
	r := Round{Host: h.Name, Redis: "master", Interrupted: len(kill.Held), PauseMS: pause.Milliseconds(), WholeMS: time.Since(kill.At).Milliseconds()}
	if h.IsReplica {
		r.Redis = "replica"
	}
	if recovery != ledger.Never {
		r.RecoveryMS = new(recovery.Milliseconds())
	}
	d.v.Machines = append(d.v.Machines, r)
}

func (d *drill) broken(format string, args ...any) {
	d.v.Broken = append(d.v.Broken, fmt.Sprintf(format, args...))
}

// judge ends the enqueues, waits for the last jobs, and completes the verdict.
func (d *drill) judge(ctx context.Context) {
	close(d.enough)
	await(ctx, recoveryLimit, func() bool {
		a, _ := d.book.account()
		return a.Lost == nil
	})
	for _, stop := range d.stops {
		stop()
	}
	a, accepted := d.book.account()
	d.v.Accepted, d.v.Lost, d.v.Repeated = accepted, len(a.Lost), a.Duplicates
	if a.Lost != nil {
		d.broken("%d accepted jobs never ran to their end", len(a.Lost))
	}
	if undone := d.book.undone; undone != nil {
		d.broken("%d jobs ran again after their completion was confirmed", len(undone))
	}
	wasLong := slices.ContainsFunc(d.v.Machines, func(r Round) bool { return r.PauseMS > shortPause.Milliseconds() })
	if a.Unexplained > 0 && !wasLong {
		d.broken("%d jobs ran twice, although their machine had not died", a.Unexplained)
	}
	d.v.Verdict = "FAIL"
	if d.v.Broken == nil {
		d.v.Verdict, d.v.Broken = "PASS", []string{}
	}
}

// await waits until holds returns true. It returns false if the limit passes or ctx ends first.
func await(ctx context.Context, limit time.Duration, holds func() bool) bool {
	for began := time.Now(); !holds(); {
		if time.Since(began) > limit || !wait(ctx, 50*time.Millisecond) {
			return false
		}
	}
	return true
}
