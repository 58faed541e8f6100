package measure

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func TestTheMedianIsTheMiddle(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		all  []float64
		want float64
	}{
		"of none it is zero":              {nil, 0},
		"of one it is that":               {[]float64{3}, 3},
		"of two it is between them":       {[]float64{1, 2}, 1.5},
		"of three it is the second":       {[]float64{9, 1, 2}, 2},
		"of four it is between the inner": {[]float64{9, 1, 2, 4}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			before := slices.Clone(tt.all)
			if got := Median(tt.all); got != tt.want || !slices.Equal(tt.all, before) {
				t.Errorf("median(%v) = %v, want %v", before, got, tt.want)
			}
		})
	}
}

func TestRunsBecomeOneFigureForEachVariant(t *testing.T) {
	t.Parallel()
	times := newTimes()
	record(times, 3*time.Millisecond)
	record(times, -time.Millisecond) // as zero
	run := func(value float64, warm bool, found verdict) []outcome {
		return []outcome{
			{variant: "a", unit: "jobs/s", value: value, warmup: warm, found: found, cost: &Cost{CPU: value, Commands: unknown}, notes: []string{"a note"}},
			{variant: "b", unit: "ms", value: 2 * value, warmup: warm, times: times, missing: map[bool]string{true: "", false: "not told"}[value < 3]},
		}
	}
	got := fold("drain", [][]outcome{run(100, true, verdict{jobs: 7, lost: 2}), run(1, false, verdict{jobs: 5}), run(4, false, verdict{jobs: 5, unknown: 1}), run(2, false, verdict{jobs: 5})})
	a := Measure{
		Name: "drain", Variant: "a", Unit: "jobs/s", Runs: []float64{1, 4, 2}, Median: 2, Min: 1, Max: 4,
		Cost: &Cost{CPU: 2, Commands: unknown}, Jobs: 15, Lost: 2, Repeated: 1, Notes: []string{"a note"},
	}
	if !reflect.DeepEqual(got[0], a) {
		t.Errorf("got  %+v\nwant %+v", got[0], a)
	}
	b := got[1]
	if b.Variant != "b" || !slices.Equal(b.Runs, []float64{2, 4}) || !slices.Equal(b.Notes, []string{"not told"}) || b.Cost != nil || !b.Exact {
		t.Errorf("got %+v", b)
	}
	if b.Times == nil || b.Times.Samples != 6 || b.Times.Min != 0 || b.Times.Max < 2.99 || b.Times.Max > 3.01 {
		t.Errorf("times %+v", b.Times)
	}
	if only := fold("drain", [][]outcome{run(1, true, verdict{})}); len(only) != 0 {
		t.Errorf("a run that only warmed up gave %+v", only)
	}
}

func TestTheLedgerJudges(t *testing.T) {
	t.Parallel()
	payload := func(n int) []byte {
		p := make([]byte, MinPayload+3)
		number(p, n)
		return p
	}
	for name, tt := range map[string]struct {
		accepted []int
		started  [][]byte
		want     verdict
	}{
		"nothing happened":                    {nil, nil, verdict{}},
		"all that was accepted was started":   {[]int{0, 2}, [][]byte{payload(2), payload(0)}, verdict{jobs: 2}},
		"one was not":                         {[]int{0, 2}, [][]byte{payload(2)}, verdict{jobs: 2, lost: 1}},
		"one was started three times":         {[]int{1}, [][]byte{payload(1), payload(1), payload(1)}, verdict{jobs: 1, repeated: 1}},
		"one was never accepted":              {[]int{1}, [][]byte{payload(1), payload(0)}, verdict{jobs: 1, unknown: 1}},
		"one is not of these":                 {[]int{1}, [][]byte{payload(1), payload(3)}, verdict{jobs: 1, unknown: 1}},
		"one has no number":                   {nil, [][]byte{[]byte("1234567")}, verdict{unknown: 1}},
		"one lost does not pay for one twice": {[]int{0, 1}, [][]byte{payload(0), payload(0)}, verdict{jobs: 2, lost: 1, repeated: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLedger(3)
			other := newLedger(3) // another process, which has started them
			for _, n := range tt.accepted {
				l.accept(n)
			}
			for _, p := range tt.started {
				other.start(p)
			}
			l.add(other.tally(), other.unknown.Load())
			if got := l.judge(); got != tt.want {
				t.Errorf("judge = %v, want %v", got, tt.want)
			}
		})
	}
}

func TestAMarkIsReachedOnceAndInTime(t *testing.T) {
	t.Parallel()
	l := newLedger(10)
	closed := func(ch <-chan struct{}) bool {
		select {
		case <-ch:
			return true
		default:
			return false
		}
	}
	late, early := l.reach(5), l.reach(2)
	l.count(1)
	if closed(early) || closed(late) {
		t.Error("a mark was reached too early")
	}
	l.count(2)
	if !closed(early) || closed(late) || !closed(l.reach(3)) || !closed(l.reach(0)) {
		t.Error("marks at or below three are not reached at three, or one above is")
	}
	l.count(2)
	if !closed(late) {
		t.Error("the last mark is not reached")
	}
}

func TestLatenessIsByTheClockOfRedis(t *testing.T) {
	t.Parallel()
	due := time.UnixMilli(1_700_000_000_000)
	c := clock{ahead: time.Hour, error: 100 * time.Microsecond} // this machine is an hour behind
	here := func(d time.Duration) time.Time { return due.Add(d - time.Hour) }
	for name, tt := range map[string]struct {
		start start
		early int
		late  float64 // ms
	}{
		"a job in time":                           {start{here(2 * time.Millisecond), due, due.UnixMicro() + 1000}, 0, 2},
		"a claim before the due time is early":    {start{here(2 * time.Millisecond), due, due.UnixMicro() - 1}, 1, 2},
		"a start before the due time is early":    {start{here(-time.Millisecond), due, due.UnixMicro()}, 1, 0},
		"what the clocks cannot tell is not":      {start{here(-50 * time.Microsecond), due, due.UnixMicro()}, 0, 0},
		"a job that never started is not counted": {start{}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newStopwatch(1)
			w.first[0] = tt.start
			o := w.lateness(c)
			if o.early != tt.early || o.value < tt.late*0.99 || o.value > tt.late*1.01 {
				t.Errorf("early %d, late %v ms, want %d, %v", o.early, o.value, tt.early, tt.late)
			}
			if tt.start.at.IsZero() == (o.times.TotalCount() == 1) {
				t.Errorf("%d times", o.times.TotalCount())
			}
		})
	}
}

func TestTwoComparisonsBoundTheClock(t *testing.T) {
	t.Parallel()
	got := clock{10 * time.Millisecond, time.Millisecond}.middle(clock{6 * time.Millisecond, 2 * time.Millisecond})
	if want := (clock{8 * time.Millisecond, 4 * time.Millisecond}); got != want {
		t.Errorf("middle = %+v, want %+v", got, want)
	}
	if w := (newStopwatch(0).lateness(got)); len(w.notes) != 1 {
		t.Errorf("a clock known to 4 ms only is worth a note, got %q", w.notes)
	}
}

func TestTogetherMeansAllKnowEachOther(t *testing.T) {
	t.Parallel()
	a := nodestore.NodeInfo{Workers: 1, Members: []string{"a", "b"}, Sweeper: true}
	b := nodestore.NodeInfo{Workers: 1, Members: []string{"b"}}
	for name, tt := range map[string]struct {
		nodes  []nodestore.NodeInfo
		count  int
		gossip bool
		want   bool
	}{
		"two of two without gossip":       {[]nodestore.NodeInfo{a, b}, 2, false, true},
		"one of two":                      {[]nodestore.NodeInfo{a}, 2, false, false},
		"one does not see the other yet":  {[]nodestore.NodeInfo{a, b}, 2, true, false},
		"both see both":                   {[]nodestore.NodeInfo{a, {Workers: 1, Members: a.Members}}, 2, true, true},
		"one has not described itself":    {[]nodestore.NodeInfo{a, {}}, 2, false, false},
		"nobody sweeps yet":               {[]nodestore.NodeInfo{b, b}, 2, false, false},
		"there is one more than expected": {[]nodestore.NodeInfo{a, b, b}, 2, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := together(tt.nodes, tt.count, tt.gossip); got != tt.want {
				t.Errorf("together = %v, want %v", got, tt.want)
			}
		})
	}
}
