package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/app"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// appRun is "kelpie chaos app" in a folder of its own.
type appRun struct {
	t              *testing.T
	dir            string
	cmd            *exec.Cmd
	stdout, stderr bytes.Buffer
}

// newAppRun writes the files, and prepares a run with one copy. Later flags override that.
func newAppRun(t *testing.T, files map[string]string, args ...string) *appRun {
	t.Helper()
	path := os.Getenv("PATH")
	if server := os.Getenv("KELPIE_TEST_REDIS"); server != "" {
		path += ":" + filepath.Dir(server)
	} else if program, _ := redisserver.Find(t.Context()); program == "" {
		t.Skip("needs redis-server")
	}
	r := &appRun{t: t, dir: testkit.Must(filepath.EvalSymlinks(t.TempDir()))}
	testkit.Check(t, os.Mkdir(r.dir+"/tmp", 0o700))
	for name, text := range files {
		testkit.Check(t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
	}
	r.cmd = exec.Command("kelpie", append([]string{"chaos", "app", "--seed", "1", "--count", "1", "--start-timeout", "2m"}, args...)...)
	r.cmd.Dir, r.cmd.Stdout, r.cmd.Stderr = r.dir, &r.stdout, &r.stderr
	r.cmd.Env = append(os.Environ(), "PATH="+path, "TMPDIR="+r.dir+"/tmp")
	return r
}

func (r *appRun) start() *appRun {
	r.t.Helper()
	testkit.Check(r.t, r.cmd.Start())
	r.t.Cleanup(func() {
		_ = r.cmd.Process.Signal(os.Interrupt)
		_ = r.cmd.Wait()
	})
	return r
}

// end waits for the run, and checks its exit code, its message and that it has left nothing.
func (r *appRun) end(code int, message string) (report app.Report) {
	r.t.Helper()
	_ = r.cmd.Wait()
	if got := r.cmd.ProcessState.ExitCode(); got != code || !regexp.MustCompile(message).Match(r.stderr.Bytes()) {
		r.t.Fatalf("exit code %d, want %d and %q\n%s%s", got, code, message, &r.stdout, &r.stderr)
	}
	if left := r.processes(); len(left) > 0 {
		r.t.Errorf("processes are left: %q", left)
	}
	if left, _ := filepath.Glob(r.dir + "/tmp/kelpie-chaos-*"); len(left) > 0 {
		r.t.Errorf("temporary files are left: %q", left)
	}
	testkit.Check(r.t, json.Unmarshal([]byte(r.read("chaos-app-1/report.json")), &report))
	return report
}

// processes returns name and state, such as "(sleep) T", of the processes that work in the folder.
func (r *appRun) processes() (all []string) {
	links, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range links {
		if dir, _ := os.Readlink(link); strings.HasPrefix(dir+"/", r.dir+"/") {
			stat, _ := os.ReadFile(filepath.Dir(link) + "/stat")
			if fields := strings.Fields(string(stat)); len(fields) > 2 {
				all = append(all, fields[1]+" "+fields[2])
			}
		}
	}
	return all
}

func (r *appRun) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(r.dir, name))
	return string(text)
}

const (
	// daemons starts a grandchild, and a process that leaves its session and its parent.
	daemons    = `(sleep 600; :) & (setsid sleep 600 &); `
	enqueueOne = `kelpie enqueue -k work 1`
)

func TestChaosAppNamesACopyThatDoesNotJoin(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	other := redistest.Dedicated(t)
	for name, tt := range map[string]struct {
		args    []string
		message string
	}{
		"it does not exist": {[]string{"--node", "./nosuch"}, `copy 1 did not start: ./nosuch exited with 127: .*nosuch`},
		"it ends":           {[]string{"--node", daemons + "echo set PASSWORD; exit 78"}, `copy 1 did not start: .* exited with 78: set PASSWORD`},
		"it uses another Redis": {
			[]string{"--node", daemons + "kelpie node --gossip off --redis " + other.URL(), "--start-timeout", "1s"},
			`copy 1 has not joined within 1s .* must run a node with the Redis in KELPIE_REDIS`},
		"a worker does not poll": {
			[]string{"--worker", daemons + "sleep 600", "--start-timeout", "1s"}, `copy 1 has not joined within 1s .* must poll the node in KELPIE_API`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newAppRun(t, nil, append(tt.args, "--load", "touch loaded", "--check", "true")...)
			r.start().end(3, "verdict UNKNOWN: "+tt.message)
			if _, err := os.Stat(r.dir + "/loaded"); err == nil {
				t.Error("the load has run")
			}
		})
	}
}

func TestChaosAppNamesWhyARunDoesNotPass(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	withLate := []string{"--node", "kelpie node --queues default,late --command work=true --command late=true"}
	for name, tt := range map[string]struct {
		handler, load, check string
		more                 []string
		code                 int
		message              string
	}{
		"the load fails":               {"true", "echo no database; exit 4", "true", nil, 3, `UNKNOWN: the load failed: .* exited with 4: no database`},
		"the load hangs":               {"true", daemons + "sleep 600", "true", []string{"--timeout", "1s"}, 3, `UNKNOWN: the load has not ended within 1s \(--timeout\)`},
		"the check hangs":              {"true", enqueueOne, daemons + "sleep 600", []string{"--timeout", "15s"}, 1, `FAIL: the check has not ended within 15s \(--timeout\)`},
		"a handler hangs":              {"sleep 600", enqueueOne, "true", []string{"--timeout", "15s"}, 3, `UNKNOWN: jobs have not ended 15s after the load .*: 1 of kind work in queue default \(job \S+\)`},
		"the load stores no job":       {"true", "true", "true", nil, 3, `UNKNOWN: no job ran: the load must`},
		"nobody serves a queue":        {"true", enqueueOne + " -q mail", "true", nil, 3, `UNKNOWN: jobs wait that nobody runs: 1 of kind work in queue mail`},
		"nobody knows a kind":          {"true", "kelpie enqueue -k other 1", "true", nil, 3, `UNKNOWN: jobs wait that nobody runs: 1 of kind other in queue default`},
		"a delayed kind never runs":    {"true", enqueueOne + "; kelpie enqueue -k late -q late --delay 1h 1; kelpie queues pause late", "true", withLate, 3, `UNKNOWN: no job of kind late ran`},
		"a job enqueues its successor": {"KELPIE_REDIS=$(cat redis) " + enqueueOne + " --delay 1h", "echo $KELPIE_REDIS >redis; " + enqueueOne, "true", nil, 0, `the delay ends for 2 jobs of kind work`},
		"the check says more":          {"true", enqueueOne, "seq 100; false", nil, 1, `exited with 1: 100 \(the last of 100 lines\)`},
		"a job dies":                   {"exit 65", enqueueOne, "true", nil, 1, `FAIL: 1 job of kind work died: .*65.* \(--allow-dead work`},
		"it may die":                   {"grep -q 2 || exit 65", enqueueOne + "; kelpie enqueue -k work 2", "true", []string{"--allow-dead", "work"}, 0, `the report is`},
		"the check is missing":         {"true", enqueueOne, "./nosuch", nil, 3, `UNKNOWN: the check could not run: ./nosuch exited with 127`},
		"the check is no program":      {"true", enqueueOne, "./work.sh", nil, 3, `UNKNOWN: the check could not run: ./work.sh exited with 126`},
		"a second run fails":           {"mkdir made", enqueueOne + " --max-attempts 3 --backoff-base 1h", "true", nil, 1, `FAIL: 1 job of kind work died only after running again: .*mkdir[^(]*\n`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := []string{"--node", `kelpie node --command "work=sh work.sh"`, "--faults", "repeat", "--load", tt.load, "--check", tt.check}
			newAppRun(t, map[string]string{"work.sh": tt.handler}, append(args, tt.more...)...).start().end(tt.code, tt.message)
		})
	}
}

// A program gets no answer to a save. So this one ends after the first run of each step, and Redis
// refuses that result too.
func TestChaosAppRepeatsSavesAndNamesKindsThatItHasNotTested(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	r := newAppRun(t, map[string]string{
		"kelpie.yaml": "command: {work: [sh, work.sh], waits: [sh, waits.sh], late: ['true'], stale: ['true']}",
		"work.sh": `for name in a b; do
				! grep -q "\"$name\"" "$KELPIE_SAVED" || continue
				printf $name >>steps; runs=$(tr -cd $name <steps)
				echo "{\"save\":{\"$name\":1}}" >"$KELPIE_PROGRESS"
				[ $runs != $name ] || exit 0
			done; printf . >>steps`,
		"waits.sh": `echo >>waited; echo '{"wait":"ok","timeout":"1h"}' >"$KELPIE_PROGRESS"; exit 75`,
		"load.sh": enqueueOne + "; kelpie enqueue -k waits 1; kelpie enqueue -k late --delay 1h 1\n" +
			"kelpie queues pause default; kelpie enqueue -k stale --expires 1ms 1; sleep 0.1; kelpie queues resume default",
	}, "--node-config", "kelpie.yaml", "--faults", "repeat", "--load", "sh load.sh", "--check", "true")
	report := r.start().end(0, `the report is`)
	if steps, waited := r.read("steps"), r.read("waited"); steps != "aabb.." || waited != "\n" {
		t.Errorf("steps %q and waits %q, want each step twice and one wait", steps, waited)
	}
	want := []string{
		"no job of kind late or work was overlapped: that needs two copies with a free slot for it",
		"kind stale was not tested, since none of its jobs completed: 1 expired or got cancelled",
		"kind waits was not tested, since none of its jobs completed: 1 still waited for a signal",
	}
	if !slices.Equal(report.Notes, want) {
		t.Errorf("notes %q, want %q", report.Notes, want)
	}
}

// Each copy has one slot, so the run must keep one free for the second attempt. A handler ends
// only when that attempt has started.
func TestChaosAppOverlapsEachJobOfBusyCopies(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	r := newAppRun(t, map[string]string{
		"kelpie.yaml": "workers: 1\nqueues: [a, b, c]\ncommand: {work: [sh, work.sh]}",
		"work.sh":     `echo >>$KELPIE_JOB_ID; until [ $(wc -l <$KELPIE_JOB_ID) -ge 2 ]; do sleep 0.05; done`,
		"load.sh":     `for i in 1 2 3 4; do for q in a b c; do echo "{\"queue\":\"$q\",\"payload\":1}"; done; done >jobs; kelpie enqueue -k work --file jobs`,
	}, "--node-config", "kelpie.yaml", "--count", "2", "--faults", "repeat", "--timeout", "1m", "--load", "sh load.sh", "--check", "true")
	report := r.start().end(0, `the report is`)
	if want := []app.Kind{{Kind: "work", Jobs: 12, RanAgain: 12, Overlapped: 12}}; !slices.Equal(report.Kinds, want) {
		t.Errorf("kinds %+v, want %+v", report.Kinds, want)
	}
}

func TestChaosAppWaitsForTheOutboxAndFailsAtABadRow(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	r := newAppRun(t, map[string]string{"kelpie.yaml": "outbox_table: box\ncommand: {work: ['true']}"},
		"--node-config", "kelpie.yaml", "--faults", "repeat", "--outbox", "sqlite://$KELPIE_CHAOS_DIR/app.db",
		"--load", `mv app.db "$KELPIE_CHAOS_DIR"`, "--check", "true")
	file := r.dir + "/app.db"
	testkit.Check(t, os.WriteFile(file, nil, 0o600))
	d := testkit.Must(databases.Open("sqlite://" + file))
	testkit.Must(d.DB.Exec(testkit.Must(outbox.Table{Dialect: d.Dialect, Name: "box"}.Schema()) +
		`; INSERT INTO box (kind, payload, options) VALUES ('work', '1', '{}'), ('work', '2', '{"dlay":1}')`))
	testkit.Check(t, d.DB.Close())
	report := r.start().end(1, `FAIL: the outbox has 1 bad row that made no job: row 2: .*dlay`)
	if want := []app.Kind{{Kind: "work", Jobs: 1, RanAgain: 1}}; !slices.Equal(report.Kinds, want) {
		t.Errorf("kinds %+v, want %+v", report.Kinds, want)
	}
}

func TestChaosAppFreezesProgramsAndEndsThemAtCtrlC(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	// The freeze may come before the program of the job has started. So the copy first starts
	// another process that has a session of its own.
	r := newAppRun(t, nil, "--faults", "freeze", "--check", "true",
		"--node", daemons+`setsid tail -f /dev/null & until grep -qx tail /proc/$!/comm; do sleep 0.05; done; kelpie node --command "work=sleep 600"`,
		"--load", daemons+enqueueOne+"; sleep 600").start()
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		if all := r.processes(); slices.Contains(all, "(kelpie) T") && slices.Contains(all, "(tail) T") {
			break
		} else if time.Since(began) > 3*time.Minute {
			t.Fatalf("processes %q: want a frozen node, and a frozen process in another session", all)
		}
	}
	testkit.Check(t, r.cmd.Process.Signal(syscall.SIGINT))
	if report := r.end(130, `verdict UNKNOWN: cut short by a signal`); len(report.Faults) != 1 || report.Check != nil {
		t.Errorf("report %+v: want one fault and no check", report)
	}
}

// The job ends only after it has lost an attempt, so a fault must hit it. The load notices an
// attempt that was lost before its program started.
func TestChaosAppNamesTheFaultThatRanAJobAgain(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	files := map[string]string{
		"kelpie.yaml": "drain_timeout: 100ms\ncommand: {work: [sh, work.sh]}",
		"work.sh":     "[ ! -e started ] || touch go; touch started; until [ -e go ]; do sleep 0.1; done",
		"load.sh": `id=$(` + enqueueOne + `)
			until [ -e go ] || kelpie jobs show $id --json | grep -qE '"(stalled|interrupted)"'; do sleep 0.5; done; touch go`,
	}
	for fault, faults := range map[string]string{app.Kill: "freeze,kill", app.Stop: "stop", app.Freeze: "freeze"} { // a kill comes first
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			r := newAppRun(t, files, "--node-config", "kelpie.yaml", "--count", "2", "--faults", faults, "--load", "sh load.sh", "--check", "true")
			report := r.start().end(0, fault+` copy \d, which holds 1 job`)
			if k := report.Kinds[0]; k.Killed+k.Stopped+k.Frozen != 1 || len(report.RanAgain) != 1 || report.RanAgain[0].Causes[0] != fault {
				t.Errorf("report %+v: want one job that ran again after %s", report, fault)
			}
		})
	}
}

func TestChaosAppRepeatsJobsAndLeavesProductionAlone(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	production := redistest.Dedicated(t)
	const hostile = "<script>alert(1)</script>\x1b[2J\u009b\u202e\xff"
	r := newAppRun(t, map[string]string{
		"kelpie.yaml": fmt.Sprintf("redis: %s\noutbox: file:missing\nnotify: file:missing\njoin: [%s]\nhttp: %[2]s\nprefix: shop\n", production.URL(), production.Addr()) +
			"command: {work: [sh, work.sh], child: [sh, work.sh]}",
		"work.sh": `echo $KELPIE_JOB_ID >>"$KELPIE_CHAOS_DIR/runs"; echo '"c"' >"$KELPIE_RESULT"
			[ $KELPIE_JOB_ID != text ] || cat >payload
			[ $KELPIE_JOB_ID != kept ] || kelpie enqueue -k child --id child 1 || true`,
		"jobs": `{"id":"text","payload_base64":"` + base64.StdEncoding.EncodeToString([]byte(hostile)) + `"}
			{"id":"kept","payload":1,"retention":"1h"}
			{"id":"strict","payload":1,"group":"g","order":"strict"}
			{"id":"once","payload":1,"max_attempts":1}
			{"payload":1,"unique":"u"}
			{"id":"later","payload":1,"delay":"1h"}`,
	}, "--node-config", "kelpie.yaml", "--faults", "repeat", "--load", "kelpie enqueue -k work --file jobs", "--check", "cat payload; exit 1")
	r.cmd.Env = append(r.cmd.Env, "KELPIE_REDIS="+production.URL(), "KELPIE_OUTBOX=file:missing", "KELPIE_CONFIG=kelpie.yaml")
	report := r.start().end(1, `(?s)ignores redis, outbox, notify, join and http in kelpie.yaml.*FAIL: the check failed: .* exited with 1: <script>alert\(1\)</script>\\x1b`)

	want := []app.Kind{{Kind: "child", Jobs: 1, RanAgain: 1}, {Kind: "work", Jobs: 6, RanAgain: 5}}
	if !slices.Equal(report.Kinds, want) || !regexp.MustCompile(`work +6 +0 +0 +0 +5 +0 +0\n`).Match(r.stdout.Bytes()) {
		t.Errorf("kinds %+v, want %+v\n%s", report.Kinds, want, &r.stdout)
	}
	runs := r.read("chaos-app-1/files/runs")
	for id, want := range map[string]int{"text": 2, "kept": 2, "strict": 2, "child": 2, "once": 1, "later": 2} {
		if got := strings.Count(runs, id+"\n"); got != want {
			t.Errorf("job %s ran %d times, want %d", id, got, want)
		}
	}
	page := r.read("chaos-app-1/report.html")
	if row := `<td>&lt;script&gt;alert(1)&lt;/script&gt;\x1b[2J\u009b\u202e\xff</td><td>repeat</td><td class="n">2</td><td>text</td>`; !strings.Contains(page, row) || strings.Contains(page, "<script") {
		t.Errorf("the page has markup, or lacks %s\n%s", row, page)
	}
	if all := page + r.read("chaos-app-1/report.json") + r.stdout.String() + r.stderr.String(); strings.ContainsAny(all, "\x1b\u009b\u202e\ufffd") {
		t.Errorf("control characters in %q", all)
	}
	rdb := redis.NewClient(testkit.Must(redis.ParseURL(production.URL())))
	defer rdb.Close()
	if keys, err := rdb.Keys(t.Context(), "*").Result(); err != nil || len(keys) > 0 {
		t.Errorf("the Redis of the configuration has the keys %q, error %v", keys, err)
	}
}
