// Network measures Kelpie on three machines with a delayed network and slow disks, beside NATS
// JetStream and RabbitMQ's quorum queues.
//
//	network [flags] [case...]
//
// It runs inside a checkout, on Linux and as root. Elsewhere it says why it is skipped. The systems
// run in turn, each on new hosts. The tables go to stdout, progress to stderr. The exit status is 1
// if a trial has failed. A missed target is only printed, because the machine may be the reason.
//
// Not promised: that each job runs exactly once. A trial ends in the middle of its work.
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
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "network:", err)
		os.Exit(1)
	}
}

// options are what the command line says.
type options struct {
	systems    []string
	against    []string // other checkouts
	cases      []benchCase
	syncs      []time.Duration
	roundTrip  time.Duration
	runs       int
	plain      bool // also without TLS
	json, list bool
}

func parse(args []string, usage io.Writer) (o options, err error) {
	f := flag.NewFlagSet("network", flag.ContinueOnError)
	f.SetOutput(usage)
	systems := f.String("peers", "kelpie,nats,rabbitmq", "systems to compare")
	syncs := f.String("sync", "2,8", "times of a sync, in whole `milliseconds`")
	quick := f.Bool("quick", false, "one short run with a tenth of the jobs: whether it works, not how fast")
	f.Func("against", "`folder` of another checkout, whose Kelpie runs in turn with this one; can be repeated", func(dir string) error {
		o.against = append(o.against, dir)
		return nil
	})
	f.DurationVar(&o.roundTrip, "rtt", time.Millisecond, "time of a round trip between two hosts")
	f.IntVar(&o.runs, "runs", 3, "runs of each case with each system")
	f.BoolVar(&o.plain, "plain", false, "also measure Kelpie without TLS")
	f.BoolVar(&o.json, "json", false, "write the figures of all runs as JSON, instead of tables")
	f.BoolVar(&o.list, "list", false, "list the cases")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if o.runs < 1 || o.roundTrip <= 0 {
		return o, errors.New("runs and rtt must be above 0")
	}
	o.systems = strings.Split(*systems, ",")
	for _, name := range o.systems {
		if name != kelpieName && !slices.ContainsFunc(peers, func(p peer) bool { return p.name == name }) {
			return o, fmt.Errorf("peer %q: must be kelpie, nats or rabbitmq", name)
		}
	}
	for text := range strings.SplitSeq(*syncs, ",") {
		ms, err := strconv.Atoi(text)
		if err != nil || ms < 1 {
			return o, fmt.Errorf("sync %q: must be a whole number of milliseconds, at least 1", text)
		}
		o.syncs = append(o.syncs, time.Duration(ms)*time.Millisecond)
	}
	o.cases, err = selectCases(f.Args())
	if *quick {
		o.runs = 1
		for i := range o.cases {
			o.cases[i].shorten()
		}
	}
	return o, err
}

func run(ctx context.Context, args []string, out, progress io.Writer) error {
	o, err := parse(args, progress)
	if err != nil {
		return err
	}
	if o.list {
		for _, c := range cases {
			fmt.Fprintf(out, "%-16s %s\n", c.name, c.title)
		}
		return nil
	}
	if why := cannotRun(); why != "" {
		fmt.Fprintln(progress, "the cases with a network are skipped:", why)
		return nil
	}
	b := &bench{options: o, progress: progress}
	if err := b.prepare(ctx); err != nil {
		return err
	}
	err = b.measure(ctx)
	if o.json {
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return errors.Join(err, e.Encode(b.report))
	}
	return errors.Join(err, b.report.write(out))
}
