// Peers runs asynq and River beside Kelpie and prints how they compare.
//
//	peers [flags] [measure...]
//
// The measures are those of kelpie bench (internal/lab/measure); asynq.go and river.go
// adapt the other systems to them. The systems run in turn, on an emptied store, and
// a ratio compares runs that were side by side. It starts a Redis, and a PostgreSQL
// if there is one. The table goes to stdout, progress to stderr. The exit status is 1
// if a job was lost or handled twice, or something failed. A missed limit is only
// printed, because the machine may be the reason.
//
// Not promised: that a figure holds for another machine. Ratios hold better than
// figures, and the numbers of commands and reads better than both.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

func main() {
	if len(os.Args) == 4 && os.Args[1] == workerArgument {
		signal.Ignore(syscall.SIGINT, syscall.SIGTERM) // the parent ends it
		if err := work(context.Background(), os.Args[2], os.Args[3]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// workerArgument is the first argument of a child process that runs workers.
const workerArgument = "worker"

// work is the life of a child process. The contender is JSON.
func work(ctx context.Context, contenderJSON, task string) (err error) {
	var c contender
	if err := json.Unmarshal([]byte(contenderJSON), &c); err != nil {
		return fmt.Errorf("contender: %w", err)
	}
	system, closeSystem, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeSystem()) }()
	if c.Profile != "" {
		f, err := os.CreateTemp(c.Profile, c.Name+"-*.pprof")
		if err != nil {
			return fmt.Errorf("profile: %w", err)
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return fmt.Errorf("profile: %w", err)
		}
		defer pprof.StopCPUProfile()
	}
	return measure.Work(ctx, task, system)
}

// options are what the command line says.
type options struct {
	peers       []string
	comparisons []comparison
	sizes       measure.Options
	runs        int
	profile     string
	json, list  bool
}

func parse(args []string, usage io.Writer) (o options, err error) {
	f := flag.NewFlagSet("peers", flag.ContinueOnError)
	f.SetOutput(usage)
	names := f.String("peers", "kelpie,asynq,river", "systems to compare")
	quick := f.Bool("quick", false, "a tenth of the jobs and one run: whether it works, not how fast")
	f.IntVar(&o.sizes.Jobs, "jobs", 100_000, "jobs of a run of drain, enqueue, bulk, outbox, rows and memory")
	f.IntVar(&o.sizes.Samples, "samples", 1000, "jobs of a run of pickup and lateness")
	f.IntVar(&o.sizes.Far, "far", 500_000, "jobs that are due in a year, beside those of lateness")
	f.DurationVar(&o.sizes.Watch, "watch", 10*time.Second, "length of a run of trickle and fleet")
	f.IntVar(&o.runs, "runs", 3, "runs of each measure with each system")
	f.StringVar(&o.profile, "profile", "", "`folder` for CPU profiles of the processes that drain, for go tool pprof")
	f.BoolVar(&o.json, "json", false, "write JSON instead of a table")
	f.BoolVar(&o.list, "list", false, "list the measures")
	fleets := fleetFlag(f)
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if *quick {
		o.sizes.Jobs, o.sizes.Samples, o.sizes.Far, o.runs = o.sizes.Jobs/10, o.sizes.Samples/10, o.sizes.Far/10, 1
		o.sizes.Watch /= 10
	}
	if o.sizes.Jobs < 1 || o.sizes.Samples < 1 || o.sizes.Far < 0 || o.runs < 1 {
		return o, errors.New("jobs, samples and runs must be at least 1, far at least 0")
	}
	if o.sizes.Far == 0 {
		o.sizes.Far = -1 // 0 is the default there
	}
	for name := range strings.SplitSeq(*names, ",") {
		if !slices.Contains([]string{"kelpie", "asynq", "river"}, name) {
			return o, fmt.Errorf("peer %q: must be kelpie, asynq or river", name)
		}
		if !slices.Contains(o.peers, name) {
			o.peers = append(o.peers, name)
		}
	}
	for _, name := range f.Args() {
		i := slices.IndexFunc(comparisons, func(c comparison) bool { return c.name == name })
		if i < 0 {
			return o, fmt.Errorf("measure %q: unknown; peers -list has them", name)
		}
		o.comparisons = append(o.comparisons, comparisons[i])
	}
	if f.NArg() == 0 {
		o.comparisons = comparisons
	}
	o.comparisons = withFleets(o.comparisons, *fleets)
	if o.profile != "" {
		if o.profile, err = filepath.Abs(o.profile); err == nil {
			err = os.MkdirAll(o.profile, 0o755)
		}
	}
	return o, err
}

func run(ctx context.Context, args []string, out, progress io.Writer) (err error) {
	o, err := parse(args, progress)
	if err != nil {
		return err
	}
	if o.list {
		for _, c := range comparisons {
			fmt.Fprintf(out, "%-16s %s\n", c.name, c.title)
		}
		fmt.Fprintf(out, "%-16s %s\n", "network", `three machines with delays, beside NATS and RabbitMQ; see make bench-peers ARGS="network -h"`)
		return nil
	}
	g, err := process.Open(process.Options{Name: "kelpie-peers"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	redis, err := redisserver.Start(ctx, g, redisserver.Options{NoAOF: true})
	if err != nil {
		return err
	}
	r := report{Redis: redis.Name() + ", without AOF and snapshots", Sizes: o.sizes, Runs: o.runs}
	defer redis.Close()
	stores := map[string]contender{"kelpie": {Address: redis.URL()}, "asynq": {Address: redis.URL()}}
	if slices.Contains(o.peers, "river") || slices.ContainsFunc(o.comparisons, comparison.inTransactions) {
		postgres, stop, err := startPostgres(ctx, g, "postgres")
		if stop != nil {
			defer stop()
		}
		switch {
		case errors.Is(err, errNoPostgres):
			fmt.Fprintf(progress, "without river and the outbox: %v\n", err)
			o.comparisons = slices.DeleteFunc(slices.Clone(o.comparisons), comparison.inTransactions)
			o.peers = slices.DeleteFunc(o.peers, func(name string) bool { return name == "river" })
		case err != nil:
			return err
		default:
			stores["river"] = postgres
			r.Postgres = describePostgres()
		}
	}
	if slices.ContainsFunc(o.comparisons, comparison.isRows) {
		postgres, stop, err := startPostgres(ctx, g, "postgres-synced", syncedSettings...)
		if stop != nil {
			defer stop()
		}
		switch {
		case errors.Is(err, errNoPostgres):
			fmt.Fprintf(progress, "without rows: %v\n", err)
			o.comparisons = slices.DeleteFunc(slices.Clone(o.comparisons), comparison.isRows)
		case err != nil:
			return err
		default:
			stores[rowsName] = postgres
			r.Postgres = describePostgres() + "; for rows with " + strings.Join(syncedSettings, ", ")
		}
	}
	r.Peers = describePeers(o.peers)
	err = r.measure(ctx, o, redis.URL(), stores, progress)
	if len(r.Results) == 0 {
		return err
	}
	r.Limits = judge(r.Results)
	if o.json {
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return errors.Join(err, e.Encode(r))
	}
	return errors.Join(err, r.table(out))
}
