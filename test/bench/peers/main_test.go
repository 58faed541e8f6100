package main

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// TestMain is also what the child processes of a test run.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == workerArgument {
		main()
		return
	}
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probe"))
}

// runJSON does one run of a few seconds with few jobs.
func runJSON(t *testing.T, args ...string) (r report) {
	t.Helper()
	if program, why := redisserver.Find(t.Context()); program == "" {
		t.Fatalf("no redis-server or valkey-server on the PATH is new enough (%s): run \"make bench-check\", which installs one", why)
	}
	var out, progress bytes.Buffer
	args = append([]string{"-json", "-runs", "1", "-jobs", "300", "-samples", "3", "-far", "50"}, args...)
	if err := run(t.Context(), args, &out, &progress); err != nil {
		t.Fatalf("%v\n%s", err, progress.String())
	}
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatalf("%v in %s", err, out.String())
	}
	return r
}

// only returns the only run of a figure, or -1.
func (r report) only(measure, name, label string) float64 {
	for _, res := range r.Results {
		for _, f := range res.Figures {
			if res.Name == measure && f.Name == name && len(f.Runs[label]) == 1 {
				return f.Runs[label][0]
			}
		}
	}
	return -1
}

// A run fails if a job was lost or handled twice, so the report itself is the first
// thing that is tested.
func TestKelpieAndAsynqAreMeasured(t *testing.T) {
	t.Parallel()
	profiles := t.TempDir()
	r := runJSON(t, "-peers", "kelpie,asynq", "-profile", profiles, "drain", "drain-3", "drain-retention", "enqueue", "bulk", "memory")
	for _, want := range []struct {
		measure, figure, label string
		least, most            float64
	}{
		{"drain", "jobs/s", "kelpie", 1, 1e7},
		{"drain", "jobs/s", "asynq", 1, 1e7},
		{"drain", "commands/job", "asynq", 10, 20}, // 14, and those of its start
		{"drain", "reads/job", "asynq", 1.5, 3},
		{"drain-3", "jobs/s", "kelpie", 1, 1e7},
		{"drain-3", "jobs/s", "asynq", 1, 1e7},
		{"drain-retention", "commands/job", "asynq", 10, 20},
		{"enqueue", "commands/job", "asynq", 3, 6},
		{"enqueue", "jobs/s", "kelpie", 1, 1e7},
		{"bulk", "jobs/s", "kelpie", 1, 1e7},
		{"bulk", "jobs/s", "asynq", -1, -1},                    // it has no call for many
		{"memory", "bytes/job delayed", "kelpie", 200, 20_000}, // with so few jobs the rest of the server is large
		{"memory", "bytes/job delayed", "asynq", 200, 20_000},
	} {
		if got := r.only(want.measure, want.figure, want.label); got < want.least || got > want.most {
			t.Errorf("%s, %s of %s is %v, want %v to %v", want.measure, want.figure, want.label, got, want.least, want.most)
		}
	}
	for _, name := range []string{"kelpie-*.pprof", "asynq-*.pprof"} { // 1, 3 and 1 processes, twice to warm up
		if found, _ := filepath.Glob(filepath.Join(profiles, name)); len(found) != 10 {
			t.Errorf("%d profiles %s, want 10", len(found), name)
		}
	}
	if len(r.Peers) != 2 || len(r.Peers[1].Settings) == 0 || len(r.Limits) == 0 {
		t.Errorf("peers %+v, limits %+v: want which systems ran, how they were set, and limits", r.Peers, r.Limits)
	}
}

func TestSingleJobsAndDecodingAreMeasured(t *testing.T) {
	t.Parallel()
	r := runJSON(t, "-peers", "kelpie,asynq", "-watch", "500ms", "enqueue-single", "drain-json", "trickle")
	for _, label := range []string{"kelpie", "asynq"} {
		for measure, least := range map[string]float64{"enqueue-single": 1, "drain-json": 0.001, "trickle": 1} {
			if got := r.only(measure, "reads/job", label); got < least {
				t.Errorf("%s of %s has %v round trips a job, want at least %v", measure, label, got, least)
			}
		}
	}
}

func TestAFleetIsMeasured(t *testing.T) {
	t.Parallel()
	const settings = "nodes=4,queues=2,jobs=50,rate=100,gossip=false"
	r := runJSON(t, "-peers", "kelpie,asynq", "-watch", "2s", "-fleet", settings, "fleet")
	for _, label := range []string{"kelpie", "asynq"} {
		for figure, least := range map[string]float64{fleetCPU: 0.01, "jobs/s": 10, "calls/s": 50, "wait p50 ms": 1, "connections": 4} {
			if got := r.only("fleet "+settings, figure, label); got < least {
				t.Errorf("%s of %s is %v, want at least %v", figure, label, got, least)
			}
		}
	}
}

func TestLatencyIsMeasured(t *testing.T) {
	t.Parallel()
	r := runJSON(t, "-peers", "kelpie,asynq", "pickup", "lateness")
	for _, label := range []string{"kelpie", "asynq", "asynq, eager"} {
		for _, measure := range []string{"pickup", "lateness"} {
			if got := r.only(measure, "max ms", label); got < 0 { // asynq is early: 0
				t.Errorf("%s of %s was not measured", measure, label)
			}
		}
	}
	if early := r.only("lateness", "early jobs", "kelpie"); early != 0 {
		t.Errorf("%v jobs of Kelpie started early", early)
	}
}

func TestRiverIsMeasuredWherePostgresIs(t *testing.T) {
	t.Parallel()
	if _, err := findPostgres(); err != nil {
		t.Skip(err)
	}
	r := runJSON(t, "-peers", "kelpie,river", "drain", "bulk", "outbox", "outbox-100", "lateness", "memory")
	for _, run := range [][2]string{{"outbox", "kelpie"}, {"outbox", "river"}, {"outbox-100", "kelpie"}, {"outbox-100", "river"}, {"outbox-100", "river, blind"}} {
		if whole, inserts := r.only(run[0], "jobs/s", run[1]), r.only(run[0], "jobs/s inserted", run[1]); whole <= 0 || whole > inserts {
			t.Errorf("%v completed %v jobs/s, and inserted %v", run, whole, inserts)
		}
	}
	for figure, measure := range map[string]string{"jobs/s": "drain", "store CPU s/100k": "bulk", "p99 ms": "lateness"} {
		if got := r.only(measure, figure, "river"); got < 0 {
			t.Errorf("%s of river has no %s", measure, figure)
		}
	}
	if got := r.only("memory", "bytes/job waiting", "river"); got < 200 || got > 5000 {
		t.Errorf("a job takes %v bytes of PostgreSQL, want 200 to 5000", got)
	}
}

func TestRowsAreMeasuredWherePostgresIs(t *testing.T) {
	t.Parallel()
	if _, err := findPostgres(); err != nil {
		t.Skip(err)
	}
	r := runJSON(t, "-peers", "kelpie,asynq", "-jobs", "1200", "rows") // one full call, and a rest
	for label, want := range map[string][2]float64{"kelpie": {2, 600}, "asynq": {600, 600}, rowsSingle: {1, 1}} {
		if got := r.only("rows", "rows/s", label); got <= 0 {
			t.Errorf("%s has %v rows/s", label, got)
		}
		if got := r.only("rows", "rows/INSERT", label); got < want[0] || got > want[1] {
			t.Errorf("%s has %v rows in an INSERT, want %v to %v", label, got, want[0], want[1])
		}
	}
	if len(r.Limits) != 2 {
		t.Errorf("limits %+v, want one against single jobs and one against asynq", r.Limits)
	}
}

func TestWithoutPostgresRiverIsLeftOut(t *testing.T) {
	if _, err := os.Stat("/usr/lib/postgresql"); err == nil {
		testkit.NotApplicable(t, "Debian's PostgreSQL is found without the PATH")
	}
	program, _ := redisserver.Find(t.Context())
	dir := t.TempDir()
	if err := os.Symlink(program, filepath.Join(dir, filepath.Base(program))); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":/usr/bin:/bin")
	var out, progress bytes.Buffer
	err := run(t.Context(), []string{"-peers", "kelpie,river", "-runs", "1", "-jobs", "300", "outbox", "rows", "memory"}, &out, &progress)
	if err != nil || !strings.Contains(progress.String(), "without river and the outbox: no PostgreSQL") {
		t.Errorf("%v, and it says %s", err, progress.String())
	}
}

// When the context ends, the run and all its processes end, and what was measured
// before is printed.
func TestARunCanBeStopped(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	progress := writer(func(b []byte) {
		if strings.Contains(string(b), "drain, run 2 of 1000") {
			stop()
		}
	})
	var out bytes.Buffer
	err := run(ctx, []string{"-peers", "kelpie", "-jobs", "300", "-runs", "1000", "drain"}, &out, progress)
	if err == nil || !strings.Contains(out.String(), "jobs/s") {
		t.Errorf("a run that was stopped ended with %v and said %q, want an error and the first run", err, out.String())
	}
}

type writer func([]byte)

func (w writer) Write(b []byte) (int, error) {
	w(b)
	return len(b), nil
}

func TestTheCommandLineIsChecked(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ args, want string }{
		"all of it by default":          {"", ""},
		"a few measures":                {"drain enqueue", ""},
		"an unknown measure":            {"drian", `measure "drian"`},
		"an unknown peer":               {"-peers kelpie,rq", `peer "rq": must be`},
		"a fleet without nodes":         {"-fleet nodes=0 fleet", "at least 1"},
		"an unknown setting of a fleet": {"-fleet knots=3 fleet", "knots"},
		"no jobs":                       {"-jobs 0", "must be at least 1"},
		"a tenth of nearly nothing":     {"-quick -samples 5", "must be at least 1"},
		"a flag that does not exist":    {"-retention 1h", "not defined"},
		"the same peer twice is once":   {"-peers kelpie,kelpie", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, err := parse(strings.Fields(tt.args), &bytes.Buffer{})
			if tt.want == "" && err != nil || tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("parse(%q) = %v, want %q", tt.args, err, tt.want)
			}
			if strings.Contains(tt.args, "kelpie,kelpie") && len(o.peers) != 1 {
				t.Errorf("%v are compared, want one", o.peers)
			}
		})
	}
}

func TestTheMeasuresAreListed(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	if err := run(t.Context(), []string{"-list"}, &out, &out); err != nil || !strings.Contains(out.String(), "drain-3 ") {
		t.Errorf("%v: %s", err, out.String())
	}
}
