package command

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// longJob is one job of a program in its own Space.
type longJob struct {
	*queuetest.Space
	t   *testing.T
	h   *Handler
	dir string
}

// newLongJob enqueues the job. In its script, say writes a line of progress.
func newLongJob(t *testing.T, script string, o queuetest.Options) longJob {
	t.Helper()
	j := longJob{Space: queuetest.New(t, o), t: t}
	j.h, j.dir = shell(t, `P=$KELPIE_PROGRESS PATH=$PATH:$PWD; say() { printf '%s\n' "$@" >"$P"; }; `+script)
	testkit.Must(Kind("k").Enqueue(t.Context(), j.Client(), nil, queue.JobOptions{ID: "j", Await: true}))
	return j
}

// work runs one attempt, and checks the state, the values, the log and the error after it.
func (j longJob) work(want string) queuetest.Outcome {
	j.t.Helper()
	o := queuetest.Work(j.t, j.Space, Kind("k"), j.h.Run)
	if got := fmt.Sprintf("%s %s %.30q %v", o.State, testkit.Must(json.Marshal(j.record().Saved.All())), o.Log, o.Err); !strings.Contains(got, want) {
		j.t.Errorf("%.300s:\ngot  %s\nwant %s", j.h.args[2], got, want)
	}
	return o
}

func (j longJob) record() queue.Record {
	return testkit.Must(j.Client().Job(j.t.Context(), "default", "j"))
}

func (j longJob) signal(name string) {
	testkit.Check(j.t, j.Client().Signal(j.t.Context(), "default", "j", name, nil))
}

func TestTheLongProgramOfTheManual(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("the example needs jq")
	}
	_, script, _ := strings.Cut(read(t, "../../docs/reference/program-files.md"), "## Long programs")
	_, script, _ = strings.Cut(script, "```sh\n")
	script, _, _ = strings.Cut(script, "```")

	unanswered := newLongJob(t, script, queuetest.Options{})
	unanswered.Advance(unanswered.work(`delayed {}`).Delay)
	unanswered.work(`dead {"approved":null} [] exit 65`)

	j := newLongJob(t, script, queuetest.Options{})
	writePage := "#!/bin/sh\nif [ $1 = 40 ] && mkdir failed; then exit 1; fi\necho $1 >>pages\n"
	testkit.Check(t, os.WriteFile(filepath.Join(j.dir, "source"), []byte(writePage), 0o600))
	testkit.Check(t, exec.Command("install", j.dir+"/source", j.dir+"/write-page").Run()) // a file that this process has written may be busy
	if o := j.work(`delayed {}`); o.Delay != 72*time.Hour || j.record().WaitsFor != "approved" {
		t.Errorf("it waits for %q for %v", j.record().WaitsFor, o.Delay)
	}
	j.signal("approved")
	j.Advance(j.work(`delayed {"approved":true,"page":40} [] exit 1`).Delay)
	if o := j.work(`completed {}`); o.Attempt != 2 {
		t.Errorf("attempt %d, want 2: a wait spends none", o.Attempt)
	}
	if got := read(t, j.dir, "pages"); got != string(testkit.Must(exec.Command("seq", "0", "99").Output())) {
		t.Errorf("pages %q, want 0 to 99, each once", got)
	}
}

// The program ends long before its lines are saved.
func TestAllLinesAreSavedInOrderBeforeTheResult(t *testing.T) {
	t.Parallel()
	j := newLongJob(t, `for i in $(seq 20); do echo "{\"save\":{\"a\":$i,\"b\":$i}}"; done >lines
		printf '{"save":{"last":1}}\n{"save":{"last":2}}' >>lines; cat lines >$P; exit 1`, queuetest.Options{})
	j.work(`delayed {"a":20,"b":20,"last":2} [] exit 1`)
}

func TestALastLineThatIsSavedAfterTheResultIsFound(t *testing.T) {
	late := testkit.Must(testkit.Apply(".", testkit.Edit{File: "report.go", Old: "\t<-f.done\n", New: ""}))
	testkit.Slow(t)
	// The bug is a race, which the reader of the lines can win.
	args := []string{"-test.run=^TestAllLinesAreSavedInOrderBeforeTheResult$", "-test.count=20", "-test.failfast"}
	out, err := exec.CommandContext(t.Context(), testkit.BuildTests(t, late), args...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), `want delayed {"a":20`) {
		t.Errorf("the bug is not found: %v\n%s", err, out)
	}
}

func TestBadLinesOfAProgram(t *testing.T) {
	t.Parallel()
	const first, long, wait = `say '{"save":{"a":1}}'; `, `$(printf %20000s x)`, `say '{"wait":"go","timeout":"1h"}'; `
	for script, want := range map[string]string{
		first + `say '{"save":{"a":}}' '{"save":{"a":3}}'; sleep 1000`:                 `dead {"a":1} ["{\"save\":{\"a\":}}"] $KELPIE_PROGRESS: the line {"save":{"a":}} is not JSON`,
		first + `say '{"save":{"a b":2}}'`:                                             `dead {"a":1} [] save a b: name`,
		first + `say "{\"save\":{\"a\":\"` + long + `\"}}"`:                            `a line "save" is over the limit of 16 KiB`,
		`say "{\"log\":\"` + long + `\",\"save\":{\"a\":2}}"`:                          `a line "save" is over the limit of 16 KiB`,
		`for n in a b c d e; do say "{\"save\":{\"$n\":\"$(printf %16000s)\"}}"; done`: `save e: the values of a job are over the limit of 64 KiB`,

		`say "{"save":{"a":1}}"`:                          `the line {save:{a:1}} is not JSON`,
		`say "{'percent': 4, 'save': {'a': 1}}"`:          `is not JSON`,
		`printf '{"save":{"a":1' >$P`:                     `is not JSON`,
		first + `printf '{"save":{"a":2' >$P; kill -9 $$`: `delayed {"a":1} ["{\"save\":{\"a\":2"] signal 9`,
		first + `rm $P; say '{"save":{"a":2}}'; exit 1`:   `delayed {"a":2}`,

		`exit 75`:                      `delayed {} [] exit 75`,
		wait + `exit 1`:                `delayed {} [] exit 1`,
		wait + `exit 0`:                `dead {} [] exit 0 after a line "wait"`,
		`say '{"wait":"go"}'; exit 75`: `dead {} ["{\"wait\":\"go\"}"] $KELPIE_PROGRESS: the wait for go needs a "timeout"`,
		`say '{"wait":"a b","timeout":"1h"}'; exit 75`: `$KELPIE_PROGRESS: wait: name`,
		`say '{"save":{"go":1}}'; ` + wait + `exit 75`: `dead {"go":1} [] `,
	} {
		newLongJob(t, script, queuetest.Options{}).work(want)
	}
}

func TestOtherLinesWithSaveOrWaitGoToTheLog(t *testing.T) {
	t.Parallel()
	lines := []string{
		`{"save":true}`, `{"save":"draft"}`, `{"save":null}`, `{"save":[1]}`, `{"doc":{"save":{"a":1}}}`, `save: {a}`, `{"save": done}`,
		`{"text":"then, save: {a}",}`, `{"doc":{"save":{"a":"` + strings.Repeat("x", 20000) + `"}}}`,
		`{"wait":5}`, `{"wait":"db"}`, `{"wait":"db","timeout":30}`, `{"wait":"for the db","timeout":"30s"}`, `{wait: db}`,
	}
	j := newLongJob(t, "say '"+strings.Join(lines, "' '")+"'", queuetest.Options{})
	if o := j.work("completed {}"); len(o.Log) != len(lines) {
		t.Errorf("log %.50q, want %d lines", o.Log, len(lines))
	}
}

func TestAProgramGetsASignalFromBeforeItsFirstStart(t *testing.T) {
	t.Parallel()
	j := newLongJob(t, `say "saw $(cat "$KELPIE_SAVED")" '{"wait":"go","timeout":"1h"}'; exit 75`, queuetest.Options{})
	j.signal("go")
	j.work(`dead {"go":true} ["saw {\"go\":true}"] $KELPIE_PROGRESS: the program waits for go, but $KELPIE_SAVED already has`)
}

func TestAProgramRunsAgainAtOnceIfItsSignalCameWhileItRan(t *testing.T) {
	t.Parallel()
	j := newLongJob(t, `grep go "$KELPIE_SAVED" && exit; echo $$ >pid; until [ -e sent ]; do sleep 0.01; done
		say '{"wait":"go","timeout":"1h"}'; exit 75`, queuetest.Options{})
	done := make(chan struct{})
	go func() { defer close(done); j.work(`{"go":true}`) }()
	number(t, j.dir, "pid")
	j.signal("go")
	testkit.Check(t, os.WriteFile(filepath.Join(j.dir, "sent"), nil, 0o600))
	<-done
	j.work("completed")
}

func TestAProgramThatMovesCanSaveWhileItStops(t *testing.T) {
	t.Parallel()
	j := newLongJob(t, `grep 2 "$KELPIE_SAVED" && exit; stop() { say '{"save":{"a":2}}'; exit; }; trap stop TERM
		say '{"save":{"a":1}}'; while :; do sleep 0.01; done`, queuetest.Options{MoveAtSave: true})
	j.h.grace = limit
	j.work(`waiting {"a":2} [] cut short, exit`)
	if o := j.work("completed"); o.Attempt != 1 {
		t.Errorf("attempt %d, want 1: a move spends none", o.Attempt)
	}
}

func TestAProgramWithValuesDoesNotStartWithoutTheirFile(t *testing.T) {
	j := newLongJob(t, `true`, queuetest.Options{})
	j.signal("go")
	t.Setenv("TMPDIR", j.dir+"/absent")
	j.work(`$KELPIE_SAVED cannot be made`)
}
