package flow_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

var batchSizes = flag.String("batch.sizes", "100000", "the sizes of BenchmarkBatch, with commas")

// BenchmarkChain reports the time from the start of one step's handler to that of the next.
func BenchmarkChain(b *testing.B) {
	s := spaceOn(b, redistest.Dedicated(b).URL())
	var times []time.Duration
	var last time.Time
	steps := make([]flow.Step, 100)
	for i := range steps {
		if steps[i] = flow.Job(fmt.Sprint("s", i), work, i); i > 0 {
			steps[i] = steps[i].After(fmt.Sprint("s", i-1))
		}
		s.on(fmt.Sprint("s", i), func(context.Context, *queue.Job[int]) error {
			if i > 0 {
				times = append(times, time.Since(last))
			}
			last = time.Now()
			return nil
		})
	}
	s.process("sweeper")
	s.node()
	for b.Loop() {
		_, err := flow.Wait(s.ctx, s.c, s.start(steps...))
		s.ok(err)
	}
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms/step")
	b.ReportMetric(times[len(times)*99/100].Seconds()*1000, "p99-ms/step")
}

// BenchmarkBatch reports the time from Start to the end of the callback, and the peak memory of the sweeper
// (on Linux). When a tenth of the batch is done it kills another node, and reports when its jobs run again.
func BenchmarkBatch(b *testing.B) {
	for size := range strings.SplitSeq(*batchSizes, ",") {
		b.Run(size, func(b *testing.B) {
			n, err := strconv.Atoi(size)
			s := spaceOn(b, redistest.Dedicated(b).URL())
			s.ok(err)
			sweeper := s.process("sweeper")
			s.process("worker")
			var recovery time.Duration
			for b.Loop() {
				b.StopTimer()
				kill := s.victim()
				b.StartTimer()
				id := s.start(flow.Batch("batch", work, upTo(n)), flow.Job("callback", work, 0).After("batch"))
				for f := (flow.Info{}); f.ID == "" || f.Steps[0].Completed < n/10; time.Sleep(20 * time.Millisecond) {
					f, err = flow.Get(s.ctx, s.c, id)
					s.ok(err)
				}
				recovered := make(chan time.Duration, 1)
				go func() { recovered <- kill() }()
				s.ends(id, fmt.Sprintf("completed, batch completed %d+0/%[1]d, callback completed 1+0/1", n))
				b.StopTimer()
				recovery = max(recovery, <-recovered)
				b.StartTimer()
			}
			b.ReportMetric(recovery.Seconds(), "recovery-s")
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", sweeper.Pid))
			if _, peak, ok := strings.Cut(string(status), "VmHWM:"); ok {
				kib, _ := strconv.ParseFloat(strings.Fields(peak)[0], 64)
				b.ReportMetric(kib/1024, "sweeper-MiB")
			}
		})
	}
}

const heldJobs = 10

// victim starts a node that holds jobs. kill kills it, and returns how long it takes until they wait again.
func (s *space) victim() (kill func() time.Duration) {
	held := func() int64 { q, _ := s.c.Queue(s.ctx, "held"); return q.Active }
	for _, err := range s.c.Purge(s.ctx, "held") {
		_ = err // the first victim has no queue yet
	}
	process := s.process("victim")
	for _, r := range work.EnqueueMany(s.ctx, s.c, upTo(heldJobs), queue.JobOptions{Queue: "held"}) {
		s.ok(r.Err)
	}
	redistest.Eventually(s.t, "the victim holds its jobs and is known", func() bool {
		nodes, _ := nodestore.Of(s.c).Nodes(s.ctx)
		return held() == heldJobs && !slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool { return n.KnownMembers() < len(nodes) })
	})
	time.Sleep(1500 * time.Millisecond) // until then the nodes have connected to each other, and can confirm a death
	return func() time.Duration {
		_ = process.Kill()
		began := time.Now()
		for held() > 0 {
			time.Sleep(10 * time.Millisecond)
		}
		return time.Since(began)
	}
}

// roleVariable makes the test binary a node.
const roleVariable = "KELPIE_TEST_FLOW_NODE"

// process starts a node as a process, and waits until it is live. It ends when its input is closed.
func (s *space) process(role string) *os.Process {
	s.nodes++
	name := fmt.Sprint(role, s.nodes)
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), roleVariable+"="+strings.Join([]string{role, name, s.url, s.prefix}, " ")), os.Stderr
	input, err := cmd.StdinPipe()
	s.ok(err)
	s.ok(cmd.Start())
	s.t.Cleanup(func() { _, _ = input.Close(), cmd.Wait() })
	redistest.Eventually(s.t, name+" is live", func() bool {
		nodes, _ := nodestore.Of(s.c).Nodes(s.ctx)
		return slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool { return n.Name == name && (n.Sweeper || role != "sweeper") })
	})
	return cmd.Process
}

func runProcess(setting string) {
	words := strings.Fields(setting)
	c := node.Config{Name: words[1], Redis: words[2], Prefix: words[3], Workers: 100, Gossip: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)}
	switch words[0] {
	case "sweeper":
		c.Workers = node.NoWorkers
	case "victim":
		c.Queues = []node.Queue{{Name: "held"}}
	}
	n, err := node.New(c)
	if err != nil {
		log.Fatal(err)
	}
	node.Handle(n, work, func(ctx context.Context, j *queue.Job[int]) error {
		if j.Queue == "held" {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	go func() { log.Fatal(n.Run(context.Background())) }()
	_, _ = io.Copy(io.Discard, os.Stdin)
}

var (
	chainCount = flag.Int("chains", 2000, "how many flows BenchmarkSmallFlows starts")
	chainSteps = flag.Int("chain.steps", 3, "how many steps each of these flows has")
)

// BenchmarkSmallFlows reports what a job costs Redis in short chains, beside a plain job on the same
// node of 100 workers. Both figures include the enqueue. The flows are started one after the other.
func BenchmarkSmallFlows(b *testing.B) {
	const plainJobs = 60_000
	s := spaceOn(b, redistest.Dedicated(b).URL())
	s.process("worker")
	chain, completed := make([]flow.Step, *chainSteps), "completed"
	for i := range chain {
		chain[i] = flow.Job(fmt.Sprint("s", i), work, 0)
		if i > 0 {
			chain[i] = chain[i].After(fmt.Sprint("s", i-1))
		}
		completed += fmt.Sprintf(", s%d completed 1+0/1", i)
	}
	s.ends(s.start(chain...), completed)
	var plain, chained redisCost
	for b.Loop() {
		plain.add(s, plainJobs, func() {
			for _, r := range work.EnqueueMany(s.ctx, s.c, upTo(plainJobs)) {
				s.ok(r.Err)
			}
			for q := (queue.QueueInfo{Waiting: 1}); q.Waiting+q.Active > 0; time.Sleep(20 * time.Millisecond) {
				q, _ = s.c.Queue(s.ctx, queue.DefaultQueue)
			}
		})
		chained.add(s, len(chain)**chainCount, func() {
			for range *chainCount {
				s.start(chain...)
			}
			for s.rdb.ZCard(s.ctx, store.Of(s.c).Keys.Flow("", "running")).Val() > 0 {
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	b.ReportMetric(plain.microseconds/plain.jobs, "µs/plain-job")
	b.ReportMetric(chained.microseconds/chained.jobs, "µs/flow-job")
	b.ReportMetric(chained.commands/chained.jobs, "commands/flow-job")
	b.ReportMetric(chained.microseconds/chained.jobs/(plain.microseconds/plain.jobs), "times-plain")
}

// redisCost sums up what some jobs have cost Redis. The commands include those inside scripts.
type redisCost struct{ jobs, microseconds, commands float64 }

// add measures run, which runs the given number of jobs.
func (c *redisCost) add(s *space, jobs int, run func()) {
	read := func() (microseconds, commands float64) {
		info := s.rdb.(*redis.Client).InfoMap(s.ctx, "all")
		s.ok(info.Err())
		number := func(section, name string) float64 {
			n, err := strconv.ParseFloat(info.Item(section, name), 64)
			s.ok(err)
			return n
		}
		return 1e6 * (number("CPU", "used_cpu_sys") + number("CPU", "used_cpu_user")), number("Stats", "total_commands_processed")
	}
	microsecondsBefore, commandsBefore := read()
	run()
	microseconds, commands := read()
	c.jobs += float64(jobs)
	c.microseconds += microseconds - microsecondsBefore
	c.commands += commands - commandsBefore
}
