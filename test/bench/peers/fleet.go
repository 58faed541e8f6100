package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	fleetName = "fleet"
	fleetCPU  = "Redis % of a core"
)

// fleetCase is one case of the measure fleet. The README of this module explains its settings.
type fleetCase struct {
	settings string // as they were given

	nodes, queues, workers, size  int
	backlog, rate, limit, kindMax uint
	jobs, delayed                 float64
	work, per, rtt                time.Duration
	gossip                        bool
}

// parseFleet reads settings such as "nodes=30,jobs=0".
func parseFleet(settings string) (*fleetCase, error) {
	c, f := &fleetCase{settings: settings}, flag.NewFlagSet(fleetName, flag.ContinueOnError)
	f.IntVar(&c.nodes, "nodes", 3, "")
	f.IntVar(&c.queues, "queues", 20, "")
	f.IntVar(&c.workers, "workers", 10, "")
	f.IntVar(&c.size, "size", 4000, "")
	f.UintVar(&c.backlog, "backlog", 0, "")
	f.UintVar(&c.rate, "rate", 0, "")
	f.UintVar(&c.limit, "limit", 0, "")
	f.UintVar(&c.kindMax, "kind-max", 0, "")
	f.Float64Var(&c.jobs, "jobs", 200, "")
	f.Float64Var(&c.delayed, "delayed", 0, "")
	f.DurationVar(&c.work, "work", 20*time.Millisecond, "")
	f.DurationVar(&c.per, "per", time.Second, "")
	f.DurationVar(&c.rtt, "rtt", time.Millisecond, "")
	f.BoolVar(&c.gossip, "gossip", true, "")
	for setting := range strings.SplitSeq(settings, ",") {
		name, value, _ := strings.Cut(setting, "=")
		if err := f.Set(name, value); err != nil {
			return nil, fmt.Errorf("setting %q: %w", setting, err)
		}
	}
	if min(c.nodes, c.queues, c.workers) < 1 || c.size < 8 {
		return nil, errors.New("nodes, queues and workers must be at least 1, size at least 8")
	}
	return c, nil
}

// fleetFlag adds the flag -fleet, and returns where it collects the cases.
func fleetFlag(f *flag.FlagSet) *[]*fleetCase {
	var cases []*fleetCase
	f.Func(fleetName, "`settings` of a case of the measure fleet, such as nodes=30,jobs=0; can be repeated", func(settings string) error {
		c, err := parseFleet(settings)
		cases = append(cases, c)
		return err
	})
	return &cases
}

// withFleets replaces the measure fleet by a comparison for each case, or for each of the usual ones.
func withFleets(all []comparison, cases []*fleetCase) []comparison {
	if len(cases) == 0 {
		cases = usualFleets()
	}
	isFleet := func(c comparison) bool { return c.name == fleetName }
	if !slices.ContainsFunc(all, isFleet) {
		return all
	}
	all = slices.DeleteFunc(slices.Clone(all), isFleet)
	for _, c := range cases {
		title := fmt.Sprintf("%d nodes, %d queues, %g jobs a second of %d bytes, %v to Redis", c.nodes, c.queues, c.jobs, c.size, c.rtt)
		all = append(all, comparison{name: fleetName + " " + c.settings, title: title, fleet: c, without: "river", why: "it does not use Redis"})
	}
	return all
}

func usualFleets() (cases []*fleetCase) {
	for _, features := range []string{"", ",delayed=0.2,rate=100"} {
		for _, nodes := range []string{"3", "30", "100"} {
			c, _ := parseFleet("nodes=" + nodes + features) // they are valid
			cases = append(cases, c)
		}
	}
	return cases
}

func (c *fleetCase) queueNames() (names []string) {
	for i := range c.queues {
		names = append(names, fmt.Sprintf("queue-%03d", i))
	}
	return names
}
