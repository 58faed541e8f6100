// Package chaos checks that Kelpie keeps its promises while things break. It runs real nodes on a real Redis,
// injects faults by a plan, and records what happens. A checker, the judge, then tests that history against
// Kelpie's rules. These packages do the parts:
//
//	scenario   the plan of faults, drawn from a seed
//	load       the jobs, their producers, and the handler
//	soak       further work under ever new names, for the scenario soak
//	fault      breaks things and repairs them
//	history    the files that record what happened
//	check      the judge, which sees only the history
//	report     the verdict for programs and for people
//
// A run has these steps. They are undone in the reverse order, whatever happens:
//
//  1. Create the folder and run.json.
//  2. Open the process group, which ends every process, also if this one is killed.
//  3. Start Redis, or use the user's own with a prefix of this run. If it is a single
//     server without TLS, start a proxy in front of it for each node, and one for producers
//     and operator. Turn on the log of transitions before anything can change.
//  4. Start the nodes, and wait until they see each other and there is a sweeper.
//  5. Set the schedules. Start pull workers, producers, operator, flows, edits and faults, each at its time.
//     Provoke the situations that the scenario needs.
//  6. Repair everything, and stop old nodes and schedules. Wait until all jobs have ended
//     and the keys of unique jobs and groups are gone, at most Settings.Settle each.
//     Write final.json.
//  7. Let the nodes drain and leave, and read the rest of the log.
//  8. Judge the history and write the report.
//
// A run that is interrupted repairs what it broke, ends its processes and keeps its
// folder. It has no final.json, so its verdict is UNKNOWN at best.
//
// The binary under test is given as a path, so that the judge of a good build can test a build with a planted bug.
package chaos

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/report"
	"github.com/kelpiehq/kelpie/chaos/scenario"
)

// Options of a run.
type Options struct {
	Scenario scenario.Scenario
	Draw     scenario.Options // for drawing the plan; Run sets Foreign if Redis is given
	Redis    string           // address of the user's own Redis; "": the run starts one
	Dir      string           // the folder of the history; it must not hold another run
	Kelpie   string           // path of the binary under test
	Skewed   string           // path of a build whose clock can be set wrong; "": built if it is needed
	Netns    bool             // a network namespace for each node: needs root and Linux
	Command  string           // the command line that repeats the run, shown in the report
	Version  string           // of the binary that judges
	Commit   string

	// OldKelpie is the path of another release's binary, or "". OldNodes nodes run it, by
	// default half of them. They start first, so one of them is the first sweeper. They leave
	// after the last fault, as at the end of an upgrade.
	OldKelpie string
	OldNodes  int

	// Tell receives log messages, one at a time. It may be nil.
	Tell func(string)
	// Show receives the state of the run a few times a second, one at a time. It may
	// be nil.
	Show func(Progress)
}

// Progress is the state of a run.
type Progress struct {
	Scenario string
	Seed     uint64
	Step     string // starting, striking, settling, stopping, judging
	Elapsed  time.Duration
	Duration time.Duration // the planned time of faults and work
	Struck   int           // faults that have begun
	Planned  int
	Now      []string // kinds of the current faults
	Accepted int64    // jobs that were enqueued, including those that have ended
	Ended    int64
	Active   int64
	Sweeper  string // name of the node; "": unknown
}

// Result is the outcome of a run, or of a kept folder.
type Result struct {
	Dir     string
	History *history.History
	Verdict *check.Verdict
}

// Run does a whole run and judges it. It blocks until every process that it started is
// gone. An interrupted run is judged too; then it returns a result and an error.
// Without a result the error says why there was nothing to judge.
func Run(ctx context.Context, o Options) (*Result, error) {
	r, err := newRun(ctx, o)
	if err != nil {
		return nil, err
	}
	err = r.perform(ctx)
	r.plan.Ended = time.Now()
	err = errors.Join(err, r.save())
	if r.plan.Begin == 0 {
		return nil, err
	}
	r.step("judging")
	result, fault := Check(o.Dir)
	err = errors.Join(err, fault)
	if result != nil {
		err = errors.Join(err, r.removeData(context.WithoutCancel(ctx), result.Verdict.Verdict))
	}
	return result, err
}

// Check judges the history in dir and writes the report there. It starts nothing.
func Check(dir string) (*Result, error) {
	if _, err := os.Stat(filepath.Join(dir, history.RunFile)); err != nil {
		return nil, fmt.Errorf("%s holds no chaos run: %w", dir, err)
	}
	h, err := history.Read(dir)
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	r := &Result{Dir: dir, History: h, Verdict: check.Judge(h)}
	if err := report.Write(dir, h, r.Verdict); err != nil {
		return r, fmt.Errorf("report: %w", err)
	}
	return r, nil
}

// newRun draws the plan and makes the folder. It starts nothing.
func newRun(ctx context.Context, o Options) (*run, error) {
	if o.Scenario.Name == "" || o.Dir == "" || o.Kelpie == "" {
		return nil, errors.New("chaos: needs a scenario, a folder and the path of a binary")
	}
	if _, err := os.Stat(filepath.Join(o.Dir, history.RunFile)); err == nil {
		return nil, fmt.Errorf("folder %s holds an earlier run: choose another one, or remove it", o.Dir)
	}
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, err
	}
	o.Dir, o.Draw.Foreign = dir, o.Redis != ""
	o.Netns = o.Netns || o.Scenario.Server.Machines || o.Draw.Delays
	for _, program := range []*string{&o.Kelpie, &o.OldKelpie} {
		if strings.Contains(*program, "/") { // the nodes start in another folder
			if *program, err = filepath.Abs(*program); err != nil {
				return nil, err
			}
		}
	}
	plan, left, err := o.Scenario.Plan(o.Draw)
	if err != nil {
		return nil, err
	}
	plan.Command, plan.Kelpie, plan.System, plan.Started = o.Command, o.Kelpie, system(), time.Now()
	if err := askVersion(ctx, &plan); err != nil {
		return nil, err
	}
	r := &run{Options: o, plan: plan, kills: make(chan history.FaultEvent, len(plan.Plan))}
	if err := r.planOldNodes(ctx); err != nil {
		return nil, err
	}
	r.logf("scenario %s, seed %d: %s", plan.Scenario, plan.Seed, o.Scenario.Says)
	if len(left) > 0 {
		r.logf("left out, since the Redis is yours: %s", strings.Join(left, ", "))
	}
	return r, os.MkdirAll(o.Dir, 0o755)
}

// planOldNodes checks the options for nodes of another release.
func (r *run) planOldNodes(ctx context.Context) error {
	if r.OldKelpie == "" && r.OldNodes == 0 {
		return nil
	}
	nodes := r.plan.Settings.Nodes
	r.OldNodes = cmp.Or(r.OldNodes, nodes/2)
	switch {
	case r.OldKelpie == "":
		return errors.New("old nodes need the path of their binary")
	case r.OldNodes < 1 || r.OldNodes >= nodes:
		return fmt.Errorf("%d of %d nodes are old: at least one must be old, and one new", r.OldNodes, nodes)
	case r.plan.Settings.PullWorkers > 0 || r.plan.Settings.Soak || r.plan.Settings.Crontabs:
		return fmt.Errorf("scenario %s needs the HTTP API on each node, so it cannot have old nodes", r.Scenario.Name)
	case len(r.Scenario.Skew) > 0:
		return fmt.Errorf("scenario %s builds its nodes with wrong clocks, so it cannot have old nodes", r.Scenario.Name)
	}
	old := history.Run{Kelpie: r.OldKelpie}
	err := askVersion(ctx, &old)
	r.plan.OldCommit, r.plan.Needs[check.OldRuns] = old.Commit, 1
	return err
}

// save writes run.json as it is now.
func (r *run) save() error { return history.Save(filepath.Join(r.Dir, history.RunFile), r.plan) }

// removeData removes the data of the run's own Redis, or the run's keys in the user's Redis. After a FAIL they are
// kept, so that the user can inspect them.
func (r *run) removeData(ctx context.Context, verdict string) error {
	switch {
	case verdict == check.Fail && r.Redis != "":
		r.logf("the keys of the run are kept in your Redis, prefix %s", r.prefix)
		return nil
	case verdict == check.Fail:
		return nil
	case r.Redis != "":
		return removeKeys(ctx, r.Redis, r.prefix)
	}
	var all error
	for _, dir := range r.store.dirs {
		all = errors.Join(all, os.RemoveAll(dir))
	}
	return all
}

// askVersion asks the binary under test for its version, which also shows that it runs.
func askVersion(ctx context.Context, plan *history.Run) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, plan.Kelpie, "version", "--json").Output()
	if err != nil {
		return fmt.Errorf("%s is not a kelpie binary that runs here: %w", plan.Kelpie, err)
	}
	var v struct {
		Version, Commit, Go string
		Modified            bool
	}
	if err := json.Unmarshal(out, &v); err != nil {
		return fmt.Errorf("%s is not a kelpie binary: it answers %q to version --json", plan.Kelpie, bytes.TrimSpace(out[:min(len(out), 100)]))
	}
	if v.Modified {
		v.Commit += ", modified"
	}
	plan.Version, plan.Commit, plan.Go = v.Version, v.Commit, v.Go
	return nil
}

// system describes this machine.
func system() string {
	kernel := runtime.GOOS
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		kernel = unix.ByteSliceToString(name.Sysname[:]) + " " + unix.ByteSliceToString(name.Release[:])
	}
	return fmt.Sprintf("%s, %s, %d processors", kernel, runtime.GOARCH, runtime.NumCPU())
}
