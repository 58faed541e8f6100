package dashboard_test

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// load is a large namespace. Half of its jobs are in the queue q0, the rest in 999 others.
type load struct {
	client
	rdb *redis.Client
}

const loadJobs, loadQueues = 100_000, 1000 // jobs in each state

var loadPages = []string{"/", "/queues", "/queues/q0", "/dead", "/nodes", "/schedules", "/audit", "/jobs", "/queues/q0/jobs/one",
	"/jobs?queue=q0&state=waiting", "/jobs?queue=q0&state=active", "/jobs?state=dead", "/jobs?state=completed&kind=rare"}

func long() bool { return os.Getenv("KELPIE_TEST_LONG") != "" }

// It always judges the number of commands and the size of pages. Its durations are single samples
// of milliseconds, so they count only with both KELPIE_TEST_TIMES and KELPIE_TEST_LONG.
func TestTimesUnderLoad(t *testing.T) {
	if !long() {
		testkit.OnlyTimed(t) // it stores 600,000 jobs
	}
	s := siteOn(t, redistest.Dedicated(t))
	l := &load{client{site: s}, s.redis.Client(t)}
	l.fill()
	l.beat(50)
	s.start("n2")
	l.client = s.start("n1")
	time.Sleep(8 * time.Second) // the new sweeper checks all active jobs
	t.Logf("Redis uses %.1f %% of a core without a browser", l.redisCPU(10*time.Second))
	s.redis.Config("slowlog-log-slower-than", "1000")
	s.redis.Config("slowlog-max-len", "100000")
	check(t, l.rdb.Do(t.Context(), "slowlog", "reset").Err())

	for _, address := range loadPages {
		first, _ := l.firstByte(t.Context(), address)
		l.within("first look at "+address, first, 50*time.Millisecond)
	}
	stop := l.browse("/", "/dead", "/nodes", "/queues/q0", "/jobs?queue=q0&state=waiting", "/queues/q0/jobs/one")
	time.Sleep(5 * time.Second) // the reads of the first looks end
	t.Logf("Redis uses %.1f %% of a core with browsers", l.redisCPU(10*time.Second))
	slow := must(l.rdb.SlowLogGet(t.Context(), -1).Result()) // before MONITOR slows Redis down
	connections := l.countCommands(10 * time.Second)
	stop()
	l.judgeCalls(slices.DeleteFunc(slow, func(call redis.SlowLog) bool { return !connections[call.ClientAddr] }))
	for _, address := range loadPages {
		first, size := l.firstByte(t.Context(), address)
		if l.within(fmt.Sprintf("%s (%d KB)", address, size/1000), first, 50*time.Millisecond); size > 300_000 {
			t.Errorf("%s is over 300 KB", address)
		}
	}
	check(t, s.jobs.Pause(store.WithActor(t.Context(), "somebody-else"), "q500"))
	start := time.Now()
	l.until("/queues/q500", "somebody-else")
	l.within("an update", time.Since(start), time.Second)
}

func (l *load) within(what string, took, limit time.Duration) {
	l.t.Helper()
	if l.t.Logf("%s: %v", what, took.Round(10*time.Microsecond)); long() && testkit.TooSlow(took, limit) {
		l.t.Errorf("%s: over %v", what, limit)
	}
}

func (l *load) fill() {
	ctx, session := l.t.Context(), must(jobrun.NewSession(store.Of(l.jobs), "idle0-a"))
	var names []string
	for i := range loadQueues {
		name, n := fmt.Sprint("q", i), loadJobs/2/loadQueues
		if names = append(names, name); i == 0 {
			n += loadJobs / 2
		}
		enqueue := func(n int, delay time.Duration) {
			r := queue.Request{Kind: "send", Payload: make([]byte, 100), JobOptions: queue.JobOptions{Queue: name, Delay: delay, Retention: time.Hour}}
			for _, result := range l.jobs.EnqueueMany(ctx, slices.Repeat([]queue.Request{r}, n)) {
				check(l.t, result.Err)
			}
		}
		enqueue(n, time.Hour)
		for _, err := range l.jobs.CancelAll(ctx, name, queue.Delayed, queue.Filter{}) {
			check(l.t, err)
		}
		enqueue(n, time.Hour)
		enqueue(4*n, 0)
		for left := 3 * n; left > 0; {
			var results []*jobrun.Result
			for _, claim := range must(session.Fetch(ctx, name, jobrun.Fetch{Want: min(left, 300)})).Claims {
				switch left--; left % 3 {
				case 0:
					results = append(results, claim.Settle("idle0", nil))
				case 1:
					results = append(results, claim.Settle("idle0", queue.Discard(fmt.Errorf("order %d: status %d", left, 500+left%4))))
				}
			}
			must(session.Fetch(ctx, name, jobrun.Fetch{Settle: results}))
		}
	}
	must(l.jobs.Enqueue(ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "q0", ID: "one"}}))
	check(l.t, historystore.Of(l.jobs).Fold(ctx, names, time.Now().Add(time.Minute)))
	for _, name := range names[:20] {
		check(l.t, l.jobs.SetSchedule(ctx, queue.Schedule{Name: name, Cron: "@yearly", Job: queue.Request{Kind: "echo"}}))
	}
}

// beat keeps sessions alive that only send heartbeats.
func (l *load) beat(sessions int) {
	all := func() {
		for i := range sessions {
			info := fmt.Appendf(nil, `{"queues":{"q%d":1},"kinds":["send"],"workers":20,"minor_format":%d}`, i, store.MinorFormat)
			_, _ = store.Of(l.jobs).Heartbeat(l.t.Context(), store.Heartbeat{Session: fmt.Sprintf("idle%d-a", i), Info: info}) // the next one follows
		}
	}
	all()
	var beating sync.WaitGroup
	l.t.Cleanup(beating.Wait)
	beating.Go(func() {
		for ; l.t.Context().Err() == nil; time.Sleep(500 * time.Millisecond) {
			all()
		}
	})
}

// firstByte loads a page, or with parts it fetches an update of these parts.
func (l *load) firstByte(ctx context.Context, address string, parts ...string) (took time.Duration, size int64) {
	r := must(http.NewRequestWithContext(ctx, "GET", l.url+address, nil))
	r.Header.Set("Authorization", "Bearer "+l.token)
	if parts != nil {
		r.Header.Set("Kelpie-Part", strings.Join(parts, " "))
	}
	start := time.Now()
	res, err := l.http.Do(r)
	if took = time.Since(start); err == nil {
		defer res.Body.Close()
		size, err = io.Copy(io.Discard, res.Body)
	}
	if ctx.Err() == nil && (err != nil || res.StatusCode != 200) {
		l.t.Errorf("%s: %v, %v", address, res, err)
	}
	return took, size
}

var livePart = regexp.MustCompile(`id="([^"]+)"[^<>]* data-live`)

// browse lets three browsers keep each page open. Like the dashboard's script, they ask for updates of the page's
// live parts. A reload would cost more, because it reads a list of jobs anew.
func (l *load) browse(addresses ...string) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var browsers sync.WaitGroup
	for _, address := range slices.Repeat(addresses, 3) {
		var parts []string
		for _, part := range livePart.FindAllStringSubmatch(l.get(address).want(200).body, -1) {
			parts = append(parts, part[1])
		}
		browsers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
				l.firstByte(ctx, address, parts...)
			}
		})
	}
	return func() { cancel(); browsers.Wait() }
}

func (l *load) redisCPU(d time.Duration) (percent float64) {
	used := func() float64 {
		info := must(store.Of(l.jobs).Info(l.t.Context()))
		return must(strconv.ParseFloat(info["used_cpu_user"], 64)) + must(strconv.ParseFloat(info["used_cpu_sys"], 64))
	}
	before := used()
	time.Sleep(d)
	return 100 * (used() - before) / d.Seconds()
}

// countCommands judges the commands on the dashboard's connections, and returns their addresses.
// It knows them by the scripts that only the dashboard runs here.
func (l *load) countCommands(d time.Duration) map[string]bool {
	conn := must(net.Dial("tcp", l.redis.Addr()))
	defer conn.Close()
	check(l.t, conn.SetDeadline(time.Now().Add(d)))
	must(io.WriteString(conn, "MONITOR\r\n"))
	marks := []string{`"command" "1"`, `"version" "1"`, `"counts" "11"`, `"dead" "6"`,
		store.PageScript.Lua().Hash(), store.PeekScript.Lua().Hash(), store.KindsScript.Lua().Hash()}
	sent, inScripts, ours, last := map[string]float64{}, map[string]float64{}, map[string]bool{}, ""
	lines := bufio.NewScanner(conn)
	for lines.Buffer(nil, 16<<20); lines.Scan(); {
		_, rest, _ := strings.Cut(lines.Text(), "[0 ")
		from, command, _ := strings.Cut(rest, "] ")
		if from == "lua" {
			inScripts[last]++
			continue
		}
		if sent[from], last = sent[from]+1, from; slices.ContainsFunc(marks, func(m string) bool { return strings.Contains(command, m) }) {
			ours[from] = true
		}
	}
	var commands, inner float64
	for from := range ours {
		commands, inner = commands+sent[from]/d.Seconds(), inner+inScripts[from]/d.Seconds()
	}
	if l.t.Logf("%.1f commands a second, and %.0f inside their scripts", commands, inner); commands == 0 || commands > 20 {
		l.t.Error("want 1 to 20 commands a second")
	}
	return ours
}

func (l *load) judgeCalls(calls []redis.SlowLog) {
	byName := map[string][]time.Duration{}
	for _, call := range calls {
		name := call.Args[0]
		if name == "evalsha" {
			name = "script " + cmp.Or(store.Scripts()[call.Args[1]], "survey") + " on " + call.Args[3][strings.LastIndex(call.Args[3], ":")+1:]
		}
		byName[name] = append(byName[name], call.Duration)
	}
	for name, took := range byName {
		slices.Sort(took)
		l.within(fmt.Sprintf("%s, %d calls over 1 ms, median %v, slowest", name, len(took), took[len(took)/2]), slices.Max(took), 5*time.Millisecond)
	}
}
