package metrics

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/sweeper"
)

// newSet returns the metrics of a node that has a handler for the kind send in the queue mail.
func newSet(r *Reading) *Set {
	return New(Options{
		Queues: []string{"mail"}, HasHandler: func(kind string) bool { return kind == "send" },
		Read: func() Reading { return *r }, Reach: func() (Reach, bool) { return Reach{}, false },
	})
}

func claim(kind string) *jobrun.Claim {
	return &jobrun.Claim{Info: queue.Info{Queue: "mail", Kind: kind}}
}

const absent = -1

// expect checks series, each named by its metric and the values of its labels. A histogram has the
// number of its observations. The scrape fails if a collector sends a metric that it has not described.
func expect(t *testing.T, m *Set, want map[string]float64) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(m.own...)
	families, err := registry.Gather()
	testkit.Check(t, err)
	got := map[string]float64{}
	for _, family := range families {
		for _, series := range family.GetMetric() {
			name := strings.TrimPrefix(family.GetName(), "kelpie_")
			for _, label := range series.GetLabel() {
				name += " " + label.GetValue()
			}
			got[name] = series.GetGauge().GetValue() + series.GetCounter().GetValue() + float64(series.GetHistogram().GetSampleCount())
		}
	}
	for name, value := range want {
		if v, ok := got[name]; ok != (value != absent) || ok && v != value {
			t.Errorf("%s is %v (present: %v), want %v", name, v, ok, value)
		}
	}
}

func TestEachScrapeShowsANewReading(t *testing.T) {
	t.Parallel()
	r := Reading{Version: "1.2", Workers: 8}
	m := newSet(&r)
	expect(t, m, map[string]float64{"build_info 1.2": 1, "workers": 8, "redis_up": 0, "active": absent, "stale_total mail": 0})

	r.Session = &SessionReading{RedisUp: true, Active: 3, Oldest: time.Minute, OpenBreakers: map[string]int{"send": 1}}
	expect(t, m, map[string]float64{
		"redis_up": 1, "active": 3, "oldest_running_seconds": 60, "breaker_open send": 1,
		"sweeper": 0, "sweeper_unserved_jobs": absent, "gossip_members": absent,
	})

	r.Session.Sweeper = sweeper.Stats{Sweeping: true, LastSweep: time.Now(), Unserved: 4}
	expect(t, m, map[string]float64{"sweeper": 1, "sweeper_unserved_jobs": 4})
}

func TestCountersAddUpOverSessions(t *testing.T) {
	t.Parallel()
	plus := func(past Terms) Terms {
		return past.Plus(sweeper.Stats{Promoted: 5}, lock.Stats{Obtained: 1, Ended: map[lock.Reason]int64{"lost": 1}})
	}
	past := plus(Terms{})
	for range 2 { // a scrape must not change the past
		m := newSet(&Reading{Terms: plus(past)})
		expect(t, m, map[string]float64{"sweeper_moves_total promoted": 10, "tenures_total": 2, "tenures_ended_total lost": 2})
	}
}

func TestAResultCountsAsRedisJudgedIt(t *testing.T) {
	t.Parallel()
	m, c := newSet(&Reading{}), claim("send")
	k := m.Meters(c.Queue, m.KindLabel(c))
	for _, ack := range []store.Ack{store.AckSettled, store.AckStale, store.AckCancelled} {
		k.Settled(c.Settle("n1", nil), ack, time.Now())
	}
	k.Settled(c.Released(), store.AckSettled, time.Now())
	expect(t, m, map[string]float64{
		"attempts_total send completed mail": 1, "attempts_total send cancelled mail": 1, "attempts_total send released mail": 1, "stale_total mail": 1,
	})
}

func TestTheLabelsOfKindsAreBounded(t *testing.T) {
	t.Parallel()
	m := newSet(&Reading{})
	m.Overrun(claim("no handler"))
	for i := range maxPulledMeters + 2 {
		m.PulledMeters(&jobrun.Claim{Info: queue.Info{Queue: "kelpie.cron.db1", Kind: fmt.Sprint(i)}}).Ended(time.Now())
	}
	for i := range maxPulledMeters + 2 {
		m.PulledMeters(claim(fmt.Sprint(i))).Ended(time.Now())
	}
	m.PulledMeters(claim("0")).Ended(time.Now())
	expect(t, m, map[string]float64{
		"overruns_total other mail": 1, "run_seconds 0 mail": 2, "run_seconds other other": 4, "run_seconds 0 kelpie.cron.db1": 1,
		fmt.Sprintf("run_seconds %d mail", maxPulledMeters): absent,
	})
}

func TestAFailedCallIsTimedOnlyIfItGotNoAnswer(t *testing.T) {
	t.Parallel()
	m := newSet(&Reading{})
	for _, cause := range []string{"", "no_answer", "full"} {
		m.Called("exchange", time.Second, cause)
	}
	expect(t, m, map[string]float64{"redis_call_seconds exchange": 2, "redis_errors_total no_answer": 1, "redis_errors_total full": 1})
}

func TestARegistererTakesOneNodeAtATime(t *testing.T) {
	t.Parallel()
	shared, second := prometheus.NewRegistry(), newSet(&Reading{})
	unregister := testkit.Must(newSet(&Reading{}).Register(shared))
	if _, err := second.Register(shared); err == nil {
		t.Fatal("two nodes have registered the same metrics")
	}
	unregister()
	_, err := second.Register(shared)
	testkit.Check(t, err)
}

func TestAKindAboveTheLimitOfLabelsIsForgottenAfterTwoSends(t *testing.T) {
	t.Parallel()
	m := New(Options{})
	for i := range maxPulledMeters {
		m.PulledMeters(&jobrun.Claim{Info: queue.Info{Queue: fmt.Sprint("q", i)}})
	}
	c := &jobrun.Claim{Info: queue.Info{Queue: "default", Kind: "thumb"}}
	m.PulledMeters(c).Started(c, time.Now())
	for send, want := range []bool{true, true, false} {
		if got := slices.ContainsFunc(m.activities.toSend(), func(a *historystore.Activity) bool { return a.Kind == "thumb" }); got != want {
			t.Errorf("send %d has the kind: %v, want %v", send+1, got, want)
		}
	}
}
