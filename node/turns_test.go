package node

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// The node of these tests has 10 workers and is near Redis. Time is virtual, so a call takes exactly nearCall.
const (
	nearCall = 200 * time.Microsecond
	briefJob = 50 * time.Microsecond
)

// drainNear lets a new node work for a second on the jobs that enqueue stores, and returns when the first has started.
func (f *testFleet) drainNear(s *sleeper, enqueue func(), changes ...func(*Config)) (began time.Time) {
	enqueue()
	f.addSleeper(s, append(changes, func(c *Config) { delayCalls(c, nearCall) })...)
	return s.since(time.Time{})[0].at
}

// batches counts the jobs and the replies with jobs of each queue, between two times.
func (s *sleeper) batches(from, to time.Time) (jobs, replies map[string]int) {
	jobs, replies = map[string]int{}, map[string]int{}
	last := map[string]time.Time{}
	for _, j := range s.find(func(j sleepStart) bool { return j.at.After(from) && j.at.Before(to) }) {
		jobs[j.Queue]++
		if !j.at.Equal(last[j.Queue]) {
			replies[j.Queue]++
		}
		last[j.Queue] = j.at
	}
	return jobs, replies
}

func TestQueuesWithShortJobsTakeTurnsAtWholeBatches(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 10, func(t *testing.T, f *testFleet) {
		var s sleeper
		f.queues[0].Weight = 3
		began := f.drainNear(&s, func() {
			for _, q := range f.queues {
				f.enqueueSleeps(500*max(q.Weight, 1), briefJob, queue.JobOptions{Queue: q.Name})
			}
		})
		// A queue can be one turn ahead or behind, which is up to 81 jobs. That is under a fifth of its share of 5,000 jobs.
		// A fixed time would not do: the number of jobs in a turn depends on the order in which goroutines run.
		jobs, replies := s.batches(began.Add(10*time.Millisecond), s.since(began)[5200].at)
		all := 0
		for _, n := range jobs {
			all += n
		}
		for _, q := range f.queues {
			share := float64(jobs[q.Name]) / float64(all) * 12 / float64(max(q.Weight, 1)) // 1 is exactly its weight
			// Without turns a reply has one job. A batch of 9 can be split in two, if a request leaves before all its jobs have ended.
			if share < 0.7 || share > 1.3 || jobs[q.Name] <= 3*replies[q.Name] {
				t.Errorf("queue %s has started %d of %d jobs, from %d replies", q.Name, jobs[q.Name], all, replies[q.Name])
			}
		}
		if n := len(s.since(began)); n != 6000 || s.most > 10 {
			t.Errorf("%d jobs have started, %d at a time", n, s.most)
		}
	})
}

func TestAQueueWhoseJobsTurnLongLosesItsTurns(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 4, func(t *testing.T, f *testFleet) {
		const longJob = 200 * time.Millisecond
		var s sleeper
		f.drainNear(&s, func() {
			f.enqueueSleeps(300, briefJob, queue.JobOptions{})
			f.enqueueSleeps(100, longJob, queue.JobOptions{})
			for _, q := range f.queues[1:] {
				f.enqueueSleeps(1000, briefJob, queue.JobOptions{Queue: q.Name})
			}
		})
		own := s.find(func(j sleepStart) bool { return j.Queue == "default" })
		firstLong := own[300].at
		jobs, _ := s.batches(firstLong.Add(-time.Nanosecond), firstLong.Add(longJob-time.Millisecond))
		if jobs["default"] > 9+8 { // the batch with the first long job can have short ones too
			t.Errorf("%d jobs have started while the first long jobs ran", jobs["default"])
		}
		jobs, _ = s.batches(firstLong.Add(30*time.Millisecond), firstLong.Add(longJob-time.Millisecond))
		for _, q := range f.queues[1:] {
			if jobs[q.Name] < 50 {
				t.Errorf("beside the long jobs, queue %s has started only %d jobs", q.Name, jobs[q.Name])
			}
		}
		jobs, _ = s.batches(firstLong.Add(longJob-time.Millisecond), firstLong.Add(longJob+50*time.Millisecond))
		if jobs["default"] < 1 || jobs["default"] > 3 {
			t.Errorf("the queue has started %d further long jobs, want its share of 10 workers", jobs["default"])
		}
	})
}

func TestWhenQueuesKeepTheirShares(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for name, tt := range map[string]struct {
		job    time.Duration
		change func(*Config)
		batch  int // at most
	}{
		"jobs take longer than calls": {2 * time.Millisecond, func(*Config) {}, 2},
		"the node has few workers":    {briefJob, func(c *Config) { c.Workers = 3 }, 1},
		"the queues have a Max": {briefJob, func(c *Config) {
			for i := range c.Queues {
				c.Queues[i].Max = 5
			}
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 5, func(t *testing.T, f *testFleet) {
				var s sleeper
				began := f.drainNear(&s, func() {
					for _, q := range f.queues {
						f.enqueueSleeps(150, tt.job, queue.JobOptions{Queue: q.Name})
					}
				}, tt.change)
				jobs, replies := s.batches(began.Add(5*time.Millisecond), began.Add(15*time.Millisecond))
				for _, q := range f.queues {
					if jobs[q.Name] == 0 || jobs[q.Name] > tt.batch*replies[q.Name] {
						t.Errorf("queue %s has started %d jobs from %d replies", q.Name, jobs[q.Name], replies[q.Name])
					}
				}
			})
		})
	}
}
