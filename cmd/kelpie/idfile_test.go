package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// idFiles runs actions on files of ids, on a Redis of its own.
type idFiles struct {
	t    *testing.T
	url  string
	rdb  *redis.Client
	jobs *queue.Client
}

func newIDFiles(t *testing.T) idFiles {
	server := redistest.Dedicated(t)
	f := idFiles{t: t, url: server.URL(), rdb: server.Client(t)}
	f.jobs = testkit.Must(queue.New(f.rdb, queue.Options{}))
	t.Cleanup(func() { _ = f.jobs.Close() })
	return f
}

// enqueue returns the ids of new jobs that alternate between some queues.
func (f idFiles) enqueue(n int, payload []byte, queues ...string) (ids []string) {
	var all []queue.Request
	for i := range n {
		all = append(all, queue.Request{Kind: "k", Payload: payload, JobOptions: queue.JobOptions{Queue: queues[i%len(queues)]}})
	}
	for _, r := range f.jobs.EnqueueMany(f.t.Context(), all) {
		testkit.Check(f.t, r.Err)
		ids = append(ids, r.ID)
	}
	return ids
}

// kill makes the waiting jobs of some queues dead.
func (f idFiles) kill(queues ...string) {
	session := testkit.Must(jobrun.NewSession(store.Of(f.jobs), "n-1"))
	for _, q := range queues {
		var results []*jobrun.Result
		for _, c := range testkit.Must(session.Fetch(f.t.Context(), q, jobrun.Fetch{Want: jobrun.MaxSettle})).Claims {
			results = append(results, c.Settle("n", queue.Discard(io.EOF)))
		}
		testkit.Must(session.Fetch(f.t.Context(), q, jobrun.Fetch{Settle: results}))
	}
}

// run returns the ids that a command prints, its stderr, and how many scripts it has needed for each id.
func (f idFiles) run(args string, ids []string) (printed []string, stderr string, scripts float64) {
	file := filepath.Join(f.t.TempDir(), "ids")
	testkit.Check(f.t, os.WriteFile(file, []byte(strings.Join(ids, "\n")+"\n"), 0o600))
	testkit.Check(f.t, f.rdb.ConfigResetStat(f.t.Context()).Err())
	var said strings.Builder
	cmd := exec.Command("kelpie", append(strings.Fields(args), "--yes", "--ids", "--file", file)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "KELPIE_REDIS="+f.url), &said
	out, _ := cmd.Output() // the callers check what it has printed
	stats := f.rdb.Info(f.t.Context(), "commandstats").Val()
	for _, calls := range regexp.MustCompile(`cmdstat_eval\w*:calls=(\d+)`).FindAllStringSubmatch(stats, -1) {
		scripts += testkit.Must(strconv.ParseFloat(calls[1], 64))
	}
	return strings.Fields(string(out)), said.String(), scripts / float64(len(ids))
}

func TestTheIDsOfAFileShareTheirScripts(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	f := newIDFiles(t)
	ids := f.enqueue(1234, nil, "a", "b", "c")
	f.kill("a", "b", "c")
	for _, args := range []string{
		"dead retry", "jobs reschedule --delay 1h", "jobs edit --set-kind other", "jobs edit --set-queue moved", "jobs cancel -q moved",
	} {
		printed, stderr, scripts := f.run(args, ids)
		t.Logf("%s: %.3f scripts for each id", args, scripts)
		if !slices.Equal(printed, ids) || scripts > 0.3 {
			t.Errorf("%s prints %d of %d ids, or in another order, and needs %.2f scripts for each: %s", args, len(printed), len(ids), scripts, stderr)
		}
	}
	ids = f.enqueue(500, nil, "d")
	for _, removed := range []int{500, 0} {
		if printed, stderr, scripts := f.run("jobs remove -q d", ids); len(printed) != removed || scripts > 0.3 {
			t.Errorf("%d jobs are removed, want %d, with %.2f scripts for each: %.300s", len(printed), removed, scripts, stderr)
		}
	}
}

func TestEachIDOfAFileHasItsOwnOutcome(t *testing.T) {
	t.Parallel()
	f := newIDFiles(t)
	large := f.enqueue(7, make([]byte, 400<<10), "a") // one script takes only three of them
	dead := f.enqueue(1, nil, "b")
	f.kill("b")
	ids := slices.Concat(large[:2], []string{"unknown", dead[0], large[1]}, large[2:])
	printed, stderr, _ := f.run("jobs reschedule --delay 1h", ids)
	want := fmt.Sprintf("(?s)unknown.*job %s is dead, not waiting or delayed.*7 jobs rescheduled, 2 not", dead[0]) // the repeated id counts once
	if !slices.Equal(printed, large) || !regexp.MustCompile(want).MatchString(stderr) {
		t.Errorf("stdout %q, stderr %q", printed, stderr)
	}
	if printed, stderr, _ := f.run("jobs edit --set-queue c", large[2:]); !slices.Equal(printed, large[2:]) {
		t.Errorf("stdout %q, stderr %q", printed, stderr)
	}
	if printed, stderr, _ := f.run("jobs cancel -q a", large); !slices.Equal(printed, large) {
		t.Errorf("the cancel does not follow the moved jobs: stdout %q, stderr %q", printed, stderr)
	}
}

func TestAFileSpreadsItsJobsInTheOrderOfItsIDs(t *testing.T) {
	t.Parallel()
	f := newIDFiles(t)
	ids := f.enqueue(6, nil, "a", "a", "b")
	f.run("jobs reschedule --over 60h", ids)
	var last time.Time
	for i, id := range ids {
		due := testkit.Must(f.jobs.Find(t.Context(), id)).DueAt
		if due.Sub(last) < 9*time.Hour {
			t.Errorf("job %d is due at %v, and the job before it at %v", i, due, last)
		}
		last = due
	}
}
