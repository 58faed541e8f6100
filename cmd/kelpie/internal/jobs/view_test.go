package jobs

import (
	"bytes"
	"encoding/json"
	"flag"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// TestBothFormsOfAJobHaveTheSameFields compares the lines of "jobs show" with the fields
// of its JSON.
func TestBothFormsOfAJobHaveTheSameFields(t *testing.T) {
	inOneLine := map[string]string{"failures": "attempts", "stalls": "attempts", "max_attempts": "attempts", "error_count": "errors", "wait": "since"}
	wait := stuck.Wait{Cause: stuck.Worker, For: "a free worker"}
	fields, lines := map[string]bool{}, map[string]bool{}
	active := someRecord
	active.State, active.Holder, active.Fence, active.FinishedAt = queue.Active, "n1-abc", 1800000005000000, time.Time{}
	for _, r := range []queue.Record{someRecord, active} {
		b, err := jobJSON(r, stuck.Answer{Wait: wait, Word: "worker"})
		if err != nil {
			t.Fatal(err)
		}
		var object map[string]any
		if err := json.Unmarshal(b, &object); err != nil {
			t.Fatal(err)
		}
		for name := range object {
			if line := inOneLine[name]; line != "" {
				name = line
			}
			fields[name] = true
		}
		var text bytes.Buffer
		jobText(&text, r, "", false, wait)
		for _, found := range regexp.MustCompile(`(?m)^(\w+(?: \w+)*) [ (]`).FindAllStringSubmatch(text.String(), -1) {
			lines[strings.ReplaceAll(found[1], " ", "_")] = true
		}
	}
	if got, want := slices.Sorted(maps.Keys(lines)), slices.Sorted(maps.Keys(fields)); !slices.Equal(got, want) {
		t.Errorf("lines  %v\nfields %v", got, want)
	}
}

// A payload is printed as it is stored, but on a terminal its control characters are
// escaped.
func TestAPayloadDoesNotControlATerminal(t *testing.T) {
	const hostile, escapes = "a\u202eb\u2028c\u009bd\x7fe\u2066ü", `"a\u202eb\u2028c\u009bd\u007fe\u2066ü"`
	r := queue.Record{Payload: []byte(`"` + hostile + `"`)}
	b, err := jobJSON(r, stuck.Answer{})
	if err != nil {
		t.Fatal(err)
	}
	for screen, want := range map[bool]string{false: string(r.Payload), true: escapes} {
		var out bytes.Buffer
		cmd := &cobra.Command{}
		cmd.SetOut(&out)
		o := cli.NewOutput(cmd, true)
		o.Screen = screen
		if err := o.PrintJSON(b); err != nil || !strings.Contains(out.String(), `"payload":`+want+`,`) {
			t.Errorf("on a terminal %v: %q, %v", screen, out.String(), err)
		}
	}
}

var someRecord = queue.Record{
	ID: "order-17", Kind: "email.send", Queue: "mail", State: queue.Dead, Attempts: 2, Failures: 1, Stalls: 1, MaxAttempts: 2, Priority: 5,
	EnqueuedAt: time.UnixMilli(1800000000123), DueAt: time.UnixMilli(1800000000123), FinishedAt: time.UnixMilli(1800000009000),
	Timeout: 30 * time.Minute, Payload: []byte("{ \"to\" : \"<é>\",\n \"n\":1e2}"), PayloadSize: 25, ErrorCount: 2,
	PayloadStart: "{ \"to\" : \"<é>\",\n \"n\":1e2}",
	Errors: []queue.Failure{
		{Attempt: 2, At: time.UnixMilli(1800000009000), Node: "n2", Reason: "failed", Error: "550 \x1b[31m<no such user>\nbye"},
		{Attempt: 1, At: time.UnixMilli(1800000003000), Node: "n1", Reason: "stalled", Error: ""},
	},
}

var update = flag.Bool("update", false, "write the golden files again")

// TestJobViews compares the views of a job with golden files. The fields of the JSON are
// a promise, the tables may change.
func TestJobViews(t *testing.T) {
	list := func(asJSON bool) []byte {
		var b bytes.Buffer
		cmd := &cobra.Command{}
		cmd.SetOut(&b)
		l := cli.NewOutput(cmd, asJSON).Listing(jobColumns...)
		_ = l.Add(view.JobItemOf(someRecord), jobRow(someRecord)...)
		if err := l.End(&b, "empty"); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	job, err := jobJSON(someRecord, stuck.Answer{})
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	jobText(&text, someRecord, "", false, stuck.Wait{})
	testkit.Golden(t, *update, "jobs.txt", list(false))
	testkit.Golden(t, *update, "jobs.json", list(true))
	testkit.Golden(t, *update, "job.txt", text.Bytes())
	testkit.Golden(t, *update, "job.json", append(job, '\n'))
}

// Crashes that a job has caused count as attempts, also if that is known only later.
func TestAttemptsNameTheCrashes(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		r          queue.Record
		cell, text string
	}{
		"no crash":         {queue.Record{Attempts: 1, Failures: 1}, "1/2", "1 of 2 (1 failure, 0 crashes)"},
		"it runs":          {queue.Record{State: queue.Active}, "1/2", "1 of 2"},
		"it has completed": {queue.Record{State: queue.Completed, Attempts: 1, Failures: 1}, "2/2", "2 of 2 (1 failure, 0 crashes)"},
		"its own crashes":  {queue.Record{Attempts: 4, Stalls: 4}, "4/2, 4 crashes", "4 of 2 (0 failures, 4 crashes)"},
		"crashes of another": {queue.Record{Attempts: 1, Failures: 1, Stalls: 1}, "1/2, 1 crash",
			"1 of 2 (1 failure, 0 crashes); crashes of its node that spent none: 1"},
	} {
		tt.r.MaxAttempts = 2
		if cell, text := attemptsCell(tt.r), attemptsText(tt.r); cell != tt.cell || text != tt.text {
			t.Errorf("%s: %q and %q, want %q and %q", name, cell, text, tt.cell, tt.text)
		}
	}
}

func TestTheLastErrorKeepsItsLines(t *testing.T) {
	t.Parallel()
	stack := strings.Repeat("main.send()\n\t/srv/mail.go:17\n", 50)
	f := queue.Failure{Attempt: 1, Node: "n", Reason: queue.ReasonPanic, Error: "panic: boom\n" + stack}
	lines := errorLines([]queue.Failure{f, f})
	const title = " attempt 1 on n, panic: boom"
	want := title + "\n" + strings.Repeat("  main.send()\n      /srv/mail.go:17\n", 50) + title
	if got := strings.Join(lines, "\n"); got != want {
		t.Errorf("got\n%s", got)
	}
	if row := jobRow(queue.Record{Errors: []queue.Failure{f}}); !slices.Contains(row, "panic: boom") {
		t.Errorf("the row is %q", row)
	}
}
