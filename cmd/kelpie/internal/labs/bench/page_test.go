package bench

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// someReport has a measure of each form.
func someReport() *measure.Report {
	return &measure.Report{
		At: time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC), Took: 61.25, Kelpie: "v1.2.3",
		Machine: measure.Machine{OS: "linux", Arch: "amd64", CPU: "Some CPU", Cores: 2, Memory: 8 << 30, Go: "go1.26"},
		Server:  measure.Server{Engine: "redis", Version: "7.0.15", AOF: true, Fsync: "everysec", Policy: "noeviction", SameHost: true},
		Options: measure.Options{Jobs: 100_000, Payload: 200, Runs: 3},
		Measures: []measure.Measure{
			{
				Name: "drain", Label: "drain, 1 process, 100 workers", Unit: "jobs/s", Better: measure.Higher,
				Runs: []float64{120_000, 130_000, 125_000.4}, Median: 125_000.4, Min: 120_000, Max: 130_000,
				Cost: &measure.Cost{CPU: 0.412, Commands: 0.31, Reads: -1}, Jobs: 300_000, Exact: true,
			},
			{
				Name: "pickup", Label: "pickup by an idle node", Unit: "ms", Better: measure.Lower, Of: "p99",
				Runs: []float64{0.8, 0.9, 1.1}, Median: 0.9, Min: 0.8, Max: 1.1, Jobs: 3000, Exact: true,
				Times: &measure.Times{Samples: 3000, Min: 0.2, Mean: 0.4, P50: 0.35, P90: 0.6, P99: 0.9, P999: 2.5, Max: 12},
				Notes: []string{"the node was idle", "the node was idle"},
			},
			{
				Name: "memory", Variant: "waiting", Unit: "bytes/job", Better: measure.Lower,
				Runs: []float64{353}, Median: 353, Min: 353, Max: 353, Jobs: 100_000, Exact: true,
			},
		},
	}
}

func TestTheTableSaysWhatWasFoundAndOnWhat(t *testing.T) {
	t.Parallel()
	const want = `redis      redis-server 7.0.15 on this machine
keeps      AOF, appendfsync everysec: a crash of the machine may cost the last 2 s of jobs; answers wait for a busy disk only
maxmemory  none
machine    Some CPU, 2 cores, 8.0 GiB, linux/amd64, go1.26; Redis, the bench and its nodes share these cores: apart from each other each would do more
sizes      100,000 jobs of 200 bytes, median of 3 runs
kelpie     v1.2.3
took       1m1.2s from 2027-01-02 03:04:05 UTC on

MEASURE                         MEDIAN    LEAST     MOST  UNIT       DELIVERY
drain, 1 process, 100 workers  125,000  120,000  130,000  jobs/s     exact
pickup by an idle node             0.9      0.8      1.1  ms, p99    exact
memory, waiting                    353      353      353  bytes/job  exact

MS, ALL RUNS TOGETHER   SAMPLES   P50  P90  P99  P99.9  MOST
pickup by an idle node    3,000  0.35  0.6  0.9    2.5  12.0

REDIS SPENT                    CPU S/100,000  COMMANDS EACH  READS EACH
drain, 1 process, 100 workers           0.41           0.31           -

pickup: the node was idle
`
	var b bytes.Buffer
	if err := Table(&b, someReport()); err != nil {
		t.Fatal(err)
	}
	if b.String() != want {
		t.Errorf("table\n%s\nwant\n%s", b.String(), want)
	}
}

func TestATableOfNothingIsShort(t *testing.T) {
	t.Parallel()
	r := someReport()
	r.Measures = nil
	var b bytes.Buffer
	if err := Table(&b, r); err != nil || strings.Contains(b.String(), "MEASURE") {
		t.Errorf("%v, table\n%s", err, b.String())
	}
}

func TestAWriteThatFailsIsTold(t *testing.T) {
	t.Parallel()
	if err := Table(broken{}, someReport()); !errors.Is(err, errBroken) {
		t.Errorf("Table = %v", err)
	}
}

var errBroken = errors.New("broken")

type broken struct{}

func (broken) Write([]byte) (int, error) { return 0, errBroken }

func TestWhatWasNotDeliveredOnceIsTold(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		measure measure.Measure
		want    string
	}{
		"what moves no jobs has no delivery":     {measure.Measure{Exact: true}, "-"},
		"each job arrived once":                  {measure.Measure{Jobs: 5, Exact: true}, "exact"},
		"jobs were lost":                         {measure.Measure{Jobs: 5000, Lost: 1234}, "1,234 lost"},
		"jobs came twice, and before their time": {measure.Measure{Jobs: 5, Repeated: 1, Early: 2}, "1 twice or more, 2 early"},
		"nobody says why":                        {measure.Measure{Jobs: 5}, "not exact"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := delivery(tt.measure); got != tt.want {
				t.Errorf("delivery %q, want %q", got, tt.want)
			}
		})
	}
}

func TestAFigureHasThreeDigitsThatCount(t *testing.T) {
	t.Parallel()
	for want, v := range map[string]float64{
		"0": 0, "0.0123": 0.0123, "0.25": 0.25, "7.2": 7.203, "9.99": 9.99, "10.0": 9.999, "99.9": 99.94, "100": 99.96,
		"1,000": 999.7, "125,000": 125_000.4, "1,234,567": 1_234_567, "-12,345": -12_345,
	} {
		if got := figure(v); got != want {
			t.Errorf("figure(%v) = %q, want %q", v, got, want)
		}
	}
	if got := known(-1); got != "-" {
		t.Errorf("what Redis did not tell is %q", got)
	}
}

func TestWhatARedisKeepsIsExplained(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]measure.Server{
		"survives a crash of the machine":      {AOF: true, Fsync: "always"},
		"may cost the last 2 s":                {AOF: true, Fsync: "everysec"},
		"many seconds":                         {AOF: true, Fsync: "no"},
		"CONFIG GET is not allowed":            {AOF: true},
		"since the last one":                   {RDB: true},
		"a restart of Redis loses all jobs":    {},
		"figures mean nothing: it shows that ": {Embedded: true, AOF: true},
	} {
		if _, means := persistence(s); !strings.Contains(means, want) {
			t.Errorf("%+v: %q lacks %q", s, means, want)
		}
	}
}

func TestTimeThatOtherMachinesTookIsNamed(t *testing.T) {
	t.Parallel()
	for share, want := range map[float64]string{0: "", 0.004: "", 0.094: "9% of the cores' time went to other virtual machines"} {
		r := someReport()
		r.Machine.Stolen = share
		var b bytes.Buffer
		if err := Table(&b, r); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(b.String(), "other virtual machines"); got != (want != "") || !strings.Contains(b.String(), want) {
			t.Errorf("%v stolen: %s", share, b.String())
		}
	}
}

func TestATextOfOthersCannotDriveTheTerminal(t *testing.T) {
	t.Parallel()
	r := someReport()
	r.Machine.CPU = "CPU\x1b[2J\nx"
	r.Measures[0].Label = strings.Repeat("long ", 100) + "\r"
	r.Measures[0].Notes = []string{"a\x07b"}
	var b bytes.Buffer
	if err := Table(&b, r); err != nil {
		t.Fatal(err)
	}
	if strings.ContainsAny(b.String(), "\x1b\r\x07") {
		t.Errorf("control characters in %q", b.String())
	}
}

// The page asks nobody for anything, and each of its drawings is well-formed.
func TestThePageStandsAlone(t *testing.T) {
	t.Parallel()
	r := someReport()
	r.Measures[0].Label = `<script>alert("x")</script>`
	text, err := Page(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, banned := range []string{"http:", "https:", "src=", "url(", "@import", "<script"} {
		if bytes.Contains(text, []byte(banned)) {
			t.Errorf("the page has %q", banned)
		}
	}
	for _, wanted := range []string{"prefers-color-scheme: dark", "@media print", "125,000", "redis-server 7.0.15", "the node was idle"} {
		if !bytes.Contains(text, []byte(wanted)) {
			t.Errorf("the page lacks %q", wanted)
		}
	}
	drawings := regexp.MustCompile(`(?s)<svg .*?</svg>`).FindAll(text, -1)
	if len(drawings) != 4 {
		t.Errorf("%d drawings, want 4: rates, times, bytes, CPU", len(drawings))
	}
	for _, d := range drawings {
		dec := xml.NewDecoder(bytes.NewReader(d))
		for {
			if _, err := dec.Token(); err == io.EOF {
				break
			} else if err != nil {
				t.Fatalf("%v in\n%s", err, d)
			}
		}
	}
	if bytes.Contains(text, []byte(`<ul class="fail">`)) {
		t.Error("a sound report is marked as failed")
	}
}

func TestThePageMarksWhatIsWrong(t *testing.T) {
	t.Parallel()
	lost, embedded, empty := someReport(), someReport(), someReport()
	lost.Measures[0].Exact, lost.Measures[0].Lost = false, 3
	embedded.Server.Embedded = true
	empty.Measures = nil
	for want, r := range map[string]*measure.Report{
		`<ul class="fail"><li>drain, 1 process, 100 workers: 3 lost</li>`: lost,
		`<ul class="fail"><li>its figures mean nothing`:                   embedded,
		`Nothing was measured.`:                                           empty,
	} {
		text, err := Page(r)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(text, []byte(want)) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
