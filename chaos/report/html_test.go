package report

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"
	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/fault"
	"github.com/kelpiehq/kelpie/chaos/history"
)

// written writes the report of h and v, and returns the page: its source, its
// elements, and its text with single spaces.
func written(t *testing.T, h *history.History, v *check.Verdict) (source []byte, root *html.Node, text string) {
	t.Helper()
	dir := t.TempDir()
	if err := Write(dir, h, v); err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(dir, HTMLFile))
	if err != nil {
		t.Fatal(err)
	}
	if root, err = html.Parse(bytes.NewReader(source)); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for n := range root.Descendants() {
		if n.Type == html.TextNode {
			b.WriteString(n.Data + " ")
		}
	}
	return source, root, strings.Join(strings.Fields(b.String()), " ")
}

func TestThePageShowsTheNumbersOfTheVerdict(t *testing.T) {
	t.Parallel()
	h, v := aRun(60, 1234)
	v.Verdict, v.Why = check.Fail, []string{"settlement: 3 violations"}
	v.Invariants[3] = check.Invariant{Name: check.Settlement, Sentence: "one settles", Verdict: check.Fail, Checked: 56789, Count: 3, Details: []string{"mail/7 was settled twice"}}
	v.Coverage = []check.Coverage{{Name: check.KillsMidJob, Have: 12, Need: 15}, {Name: check.Retries, Have: 1500}}
	v.Bars = []check.Bar{{Measure: check.RecoveryP95, Most: 3000, Have: 3456.7, Verdict: check.Fail}, {Measure: check.SettleTime, Most: 20_000, Verdict: check.Unknown}}
	v.Measures[check.RecoveryP95] = 3456.7
	v.Kills = []check.Recovery{{N: 4, Kind: "kill", Node: "n7", T: h.Run.Begin + 12*second, Noticed: 1 * second, Condemned: 2 * second, Running: 2500 * 1000, Jobs: 9, RedisUp: true, Free: true}}
	v.Duplicates = []check.Duplicate{{ID: "j", Queue: "mail", Cause: "n7 was killed", Fault: 4, Runs: []check.Span{{Node: "n7", Attempt: 2, From: h.Run.Begin + second}, {Node: "n8"}}}}
	for i := range h.Samples {
		h.Samples[i].Timer = int64(i)
	}
	h.Samples[7].Error = "timeout"
	_, _, text := written(t, h, v)
	for _, want := range []string{
		"FAIL: Chaos run kills, seed 42", fmt.Sprintf("%d hold, 1 are broken", len(check.Rules)-1), "12 faults, 1 kills", "settlement: 3 violations",
		"settlement FAIL 56,789 3", "lost PASS 1,234 0", "settlement: mail/7 was settled twice",
		"kills mid-job 12 15 too few", "retries 1,500 -", "recovery after a kill, p95 3.46 s 3 s FAIL", "from the last fault until all jobs had ended - 20 s UNKNOWN",
		"settled jobs a second 318.25", "of_a_later_judge 7", "4 12 s kill n7 9 1 s 2 s 2.5 s yes", "≤ 2 ms 810",
		"mail/j n7 was killed 4 n7, attempt 2, from 1 s; n8, attempt 0, from 0 s", "4 18 s redis-pause n5 3 s 3",
		"p50 119 µs, p99 237 µs, at most 239 µs", "Redis did not answer 1 of 240 samples", h.Run.Command, "v0.3.0 abc1234",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
}

func TestNothingOfARunBecomesMarkup(t *testing.T) {
	t.Parallel()
	h, v := aRun(20, 100)
	poison(reflect.ValueOf(h.Run.Settings.Queues))
	for _, s := range []*string{&h.Run.Scenario, &h.Run.Command, &h.Run.Commit, &h.Run.Redis, &h.Run.Settings.Topology, &h.Run.Loss.Why} {
		*s = nasty
	}
	h.Run.Loss.Window, v.Why = 1, []string{nasty}
	for _, part := range []any{v.Invariants, v.Coverage, v.Bars, v.Kills, v.Duplicates} {
		poison(reflect.ValueOf(part))
	}
	for i := range h.FaultEvents {
		s := &h.FaultEvents[i]
		s.Kind, s.Aim, s.Target, s.Session, s.Note = nasty, nasty, nasty, nasty, nasty
	}
	v.Invariants[0].Details, v.Lost = []string{nasty}, []string{nasty}
	v.Measures[nasty] = 1
	source, _, text := written(t, h, v)
	if bytes.Contains(source, []byte("<script")) {
		t.Error("a name became a script")
	}
	if n := strings.Count(text, nasty); n < 30 {
		t.Errorf("the page shows the name as it is %d times, want more", n)
	}
}

// poison gives every exported text below v a name that is markup.
func poison(v reflect.Value) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			poison(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			poison(v.Field(i))
		}
	case reflect.String:
		v.SetString(nasty)
	}
}

func TestThePageLoadsNothing(t *testing.T) {
	t.Parallel()
	h, v := aRun(75, 500)
	source, root, _ := written(t, h, v)
	svg := 0
	for n := range root.Descendants() {
		if n.Type != html.ElementNode {
			continue
		}
		if n.Data == "svg" {
			svg++
		}
		if slices.Contains([]string{"script", "link", "img", "iframe", "object", "embed", "image", "use", "base", "form"}, n.Data) {
			t.Errorf("the page has an element %q", n.Data)
		}
		for _, a := range n.Attr {
			if a.Key == "href" || a.Key == "src" || strings.HasPrefix(a.Key, "on") {
				t.Errorf("<%s %s=%q> may load or run something", n.Data, a.Key, a.Val)
			}
		}
	}
	if svg != 4 {
		t.Errorf("%d charts, want timeline, kills and two histograms", svg)
	}
	for _, bad := range []string{"@import", "url(", "http://", "https://"} {
		if bytes.Contains(source, []byte(bad)) {
			t.Errorf("the page contains %q", bad)
		}
	}
	if !bytes.Contains(source, []byte(`content="default-src 'none'; style-src 'unsafe-inline'"`)) {
		t.Error("no policy forbids requests")
	}
}

func TestARunOfNothingHasAPage(t *testing.T) {
	t.Parallel()
	_, _, text := written(t, &history.History{}, &check.Verdict{Verdict: check.Unknown})
	for _, want := range []string{"UNKNOWN: Chaos run", "No node that held jobs was killed.", "0 jobs ran more than once", "0 faults."} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q: %s", want, text)
		}
	}
}

func TestALongRunMakesAShortPage(t *testing.T) {
	t.Parallel()
	h, v := aRun(3600, 20_000)
	long := strings.Repeat("a long text ", 1000)
	for i := range v.Invariants {
		v.Invariants[i].Verdict, v.Invariants[i].Count = check.Fail, 500
		for range check.MostDetails {
			v.Invariants[i].Details = append(v.Invariants[i].Details, long)
		}
	}
	for len(v.Duplicates) < check.MostDuplicates {
		v.Duplicates = append(v.Duplicates, check.Duplicate{ID: strings.Repeat("x", 100), Queue: "mail", Cause: long, Runs: make([]check.Span, 50)})
	}
	for i := range h.FaultEvents {
		h.FaultEvents[i].Note = long
	}
	source, _, text := written(t, h, v)
	if len(source) > 1<<20 {
		t.Errorf("the page has %d bytes, want less than 1 MiB", len(source))
	}
	for _, all := range []int{len(v.Kills), len(v.Duplicates), 720} {
		if want := fmt.Sprintf("The first %d of %d", maxRows, all); !strings.Contains(strings.ReplaceAll(text, ",", ""), want) {
			t.Errorf("the page does not say that a list was cut: %q", want)
		}
	}
}

func TestThePageCountsDuplicatesThatTheVerdictDoesNotList(t *testing.T) {
	t.Parallel()
	h, v := aRun(60, 1234)
	v.Duplicates = make([]check.Duplicate, check.MostDuplicates)
	v.Measures[check.MeasureDuplicates] = 2500
	_, _, text := written(t, h, v)
	for _, want := range []string{"2,500 jobs ran more than once", "The first 200 of 2,500"} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestRatesCountEachEventOnce(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		length := rapid.Int64Range(second, 3600*second).Draw(t, "length")
		at := rapid.SliceOfN(rapid.Int64Range(0, length), 1, 200).Draw(t, "at")
		points := rates(at, length)
		if len(points) > 202 {
			t.Fatalf("%d points", len(points))
		}
		wide := points[0].At
		if len(points) > 1 {
			wide = points[1].At
		}
		sum := 0.0
		for i, p := range points {
			took := wide
			if i == len(points)-1 {
				took = min(wide, max(length-p.At, wide/10))
			}
			if len(points) == 1 {
				took = length
			}
			sum += p.Value * float64(took) / 1e6
		}
		if int(sum+.5) != len(at) {
			t.Fatalf("%v of %d events", sum, len(at))
		}
	})
}

func TestSettlementsAreTimedByRedis(t *testing.T) {
	t.Parallel()
	step := history.Step{T: 9000, US: 5500, Moves: []history.Move{{What: history.Settle}, {What: history.Claim}, {What: history.Settle}}}
	h := &history.History{Steps: []history.Step{step}, Clock: history.NewClock([]history.Tick{{T: 1000, After: 1000, US: 5000}})}
	if got := settlements(h, 1000); !slices.Equal(got, []int64{500, 500}) {
		t.Errorf("with both clocks compared: %v", got)
	}
	h.Clock = nil
	if got := settlements(h, 1000); !slices.Equal(got, []int64{8000, 8000}) {
		t.Errorf("without: %v", got)
	}
}

func TestKindsWithAColourExist(t *testing.T) {
	t.Parallel()
	known := map[string]bool{}
	for _, k := range fault.Kinds() {
		known[k.Name] = true
	}
	for _, name := range slices.Concat(history.RedisKinds, processKinds) {
		if !known[name] {
			t.Errorf("no kind of fault is called %q", name)
		}
	}
}

func TestQuantileTakesTheNearestRank(t *testing.T) {
	t.Parallel()
	hundred := make([]int64, 100)
	for i := range hundred {
		hundred[i] = int64(100 - i)
	}
	for _, tt := range []struct {
		values  []int64
		percent int
		want    int64
	}{{nil, 50, 0}, {[]int64{7}, 50, 7}, {[]int64{9, 1}, 50, 1}, {[]int64{9, 1}, 51, 9}, {hundred, 95, 95}, {hundred, 100, 100}, {hundred, 0, 1}} {
		if got := quantile(tt.values, tt.percent); got != tt.want {
			t.Errorf("quantile %d of %v is %d, want %d", tt.percent, tt.values, got, tt.want)
		}
	}
}

func TestNumbersAreWrittenForPeople(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ got, want string }{
		{micros(0), "0 s"}, {micros(999), "999 µs"}, {micros(1000), "1 ms"}, {micros(12_345), "12.3 ms"}, {micros(999_400), "999 ms"},
		{micros(2_345_678), "2.35 s"}, {micros(119_000_000), "119 s"}, {micros(3_725_000_000), "1h2m5s"},
		{figure(check.LateMax, .4), "400 µs"}, {figure("lost", 12345), "12,345"}, {figure("throughput", 1.239), "1.24"},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
}
