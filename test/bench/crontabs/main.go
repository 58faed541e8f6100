// Crontabs measures a fleet of hosts that run crontabs: a real Redis, three nodes, and a real agent for each host,
// all on this machine. Each agent gets its host name from a UTS namespace, so the program needs Linux and root.
//
// The steps are the same for each size of the fleet, so two runs show what grows faster than the fleet:
//
//  1. All agents start at once, and set their schedules.
//  2. A minute passes without a tick.
//  3. One entry of each host is due. A minute later, all entries of all hosts are due.
//  4. The list of schedules is read through the dashboard, the API and the command line.
//  5. The nodes stop. Meanwhile one entry of each host is due each minute, and each other entry once.
//  6. The nodes start again, and the hosts report their runs.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

const (
	// messagesWithin is how long the messages are counted after the last report. Kelpie waits two minutes before it
	// reports missed ticks.
	messagesWithin = 150 * time.Second
	reportsWithin  = 10 * time.Minute
	listsWithin    = 45 * time.Second
)

type options struct {
	kelpie, dir    string
	hosts, entries int
	syncMinutes    int
	outageMinutes  int
}

func main() {
	var o options
	flag.StringVar(&o.kelpie, "kelpie", "", "path of the program kelpie")
	flag.StringVar(&o.dir, "dir", "/dev/shm", "where the hosts keep their journals; on a disk, all hosts would wait for each other's syncs")
	flag.IntVar(&o.hosts, "hosts", 400, "number of hosts")
	flag.IntVar(&o.entries, "entries", 25, "entries in the crontab of each host")
	flag.IntVar(&o.syncMinutes, "sync", 1, "minutes that the agents get to set their schedules")
	flag.IntVar(&o.outageMinutes, "outage", 10, "minutes without nodes, 1 to 30; 0 leaves out that step")
	flag.Parse()
	if o.kelpie == "" || o.hosts < 1 || o.entries < 1 || o.outageMinutes < 0 || o.outageMinutes > 30 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// timetable contains the ticks of a run. They are written into the crontabs, so they are fixed before the agents start.
type timetable struct {
	one, all time.Time   // the tick of one entry of each host, and the tick of all entries
	outage   []time.Time // the ticks of the first entry while the nodes are stopped; the last is a tick of all entries
}

func newTimetable(o options) (t timetable) {
	idleFrom := time.Now().Add(time.Duration(o.syncMinutes) * time.Minute)
	t.one = idleFrom.Truncate(time.Minute).Add(2 * time.Minute)
	t.all = t.one.Add(time.Minute)
	for i := range o.outageMinutes {
		t.outage = append(t.outage, t.all.Add(time.Duration(2+i)*time.Minute))
	}
	return t
}

// ticksOf returns the ticks of an entry, by its number from 0.
func (t timetable) ticksOf(entry int) []time.Time {
	if entry == 0 {
		return slices.Concat([]time.Time{t.one, t.all}, t.outage)
	}
	return slices.Concat([]time.Time{t.all}, t.outage[max(0, len(t.outage)-1):])
}

func run(ctx context.Context, o options) (err error) {
	f := &fleet{options: o, timetable: newTimetable(o)}
	defer func() { err = errors.Join(err, f.close()) }()
	if err := f.open(ctx); err != nil {
		return err
	}
	fmt.Printf("%d hosts with %d entries each; %s\n", o.hosts, o.entries, f.redis.Name())
	steps := []func(context.Context) error{f.measureSync, f.measureIdle, f.measureTicks, f.measureLists}
	if o.outageMinutes > 0 {
		steps = append(steps, f.measureOutage)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return f.checkRuns()
}
