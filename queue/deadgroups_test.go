package queue

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
)

// TestCausesStayTheSame holds what an error is without its numbers, and the code
// of its cause: people write codes down, and nodes of two releases work side by side.
func TestCausesStayTheSame(t *testing.T) {
	for _, tt := range []struct{ error, text, code string }{
		{"", "", "5yed57en"},
		{"told to fail", "told to fail", "akq3qmqq"},
		{"order 17 of 2,048 failed after 1m30.5s", "order # of # failed after #", "cwjevodk"},
		{"took 15.3µs", "took #", "rgrxgeme"},
		{"no route to 10.0.0.17:5432 at 2026-12-21T05:10:33.123Z", "no route to # at #", "vpvmnyql"},
		{"dial tcp [2001:db8:abcd::ff]:443: connect: connection refused", "dial tcp [#]:#: connect: connection refused", "jmpmt5bm"},
		{"order 01920d9e-3a6b-7c1e-9f00-5a1b2c3d4e5f, part abcdefab-cafe-beef-dead-abcdefabcdef", "order #, part #", "hratq3ph"},
		{"customer cus_9s6XKzkNRiz8i3, commit deadbeefcafe, at 0xc000a1b2", "customer cus_#, commit #, at #", "qsewja6f"},
		{`no such user "ada" or 'bob': ada@example.org`, "no such user # or #: #", "g6nscqi7"},
		{"answer 503 Service Unavailable: upstream 12", "answer # Service Unavailable: upstream #", "h466xjcv"},
		{"answer 404 Not Found", "answer # Not Found", "lub56723"},
		{"POST https://example.org/orders/17?x=1 (2 tries)", "POST # (# tries)", "gogovvwi"},
		{"exit 3: disk 7 is full", "exit 3: disk # is full", "oxg5yzua"},
		{"exit 4: disk 7 is full", "exit 4: disk # is full", "5hhac572"},
		{"Request failed with status code 404", "Request failed with status code 404", "qmdf74i4"},
		{"exit 1: Traceback (most recent call last):\n  File \"/srv/a.py\", line 3, in <module>\nsqlite3.OperationalError: database is locked", "exit 1: Traceback (most recent call last): #.OperationalError: database is locked", "h5sa2dxp"},
		{"\n first\tline \nsecond line", "first line", "scro3noh"},
	} {
		text := errorcause.Text(tt.error)
		if code := jobdata.CauseCode("mail.send", text); text != tt.text || code != tt.code {
			t.Errorf("%q:\n%q, code %s\nwant %q, code %s", tt.error, text, code, tt.text, tt.code)
		}
	}
	if jobdata.CauseCode("a", "x") == jobdata.CauseCode("b", "x") {
		t.Error("two kinds have one cause")
	}
}

func TestALongErrorKeepsItsCause(t *testing.T) {
	t.Parallel()
	const start, frame = "Traceback (most recent call last):\n", "  File \"/srv/shop/orders.py\", line 17, in größe\n    return size(order)\n"
	for name, text := range map[string]string{
		"Python names the exception last": start + strings.Repeat(frame, 100) + "ValueError: no address\n",
		"its message is long":             start + strings.Repeat(frame, 100) + "ValueError: " + strings.Repeat("no address ", 1000),
		"it causes another one":           start + strings.Repeat(frame, 100) + "KeyError: city\n\n" + start + strings.Repeat(frame, 100) + "ValueError: no address",
		"Go names it first":               "panic: no address\n" + strings.Repeat("main.size()\n\t/srv/shop/orders.go:17\n", 200),
	} {
		stored := jobdata.CutError(text, jobdata.MaxErrorText)
		if got, want := errorcause.Text(stored), errorcause.Text(text); got != want || len(stored) > jobdata.MaxErrorText || !strings.HasSuffix(stored, text[len(text)-500:]) {
			t.Errorf("%s: %d bytes with the cause %q, want %q and the end of the text", name, len(stored), got, want)
		}
	}
}

func TestDeadJobsAreGroupedByCause(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		die := func(queue, kind, text string) {
			t.Helper()
			s.pass(time.Minute)
			_, err := s.c.Enqueue(s.ctx, Request{Kind: kind, JobOptions: JobOptions{Queue: queue, MaxAttempts: 1}})
			s.ok(err)
			s.settle(n, s.one(n).Settle("n", errors.New(text)))
		}
		for i := range 3 {
			die(q, "mail", fmt.Sprintf("mailbox %d is full", i))
			die(q, "report", fmt.Sprintf("mailbox %d is full", i))
		}
		die(q, "mail", "no such user")
		s.add(JobOptions{ID: "w"})

		got, err := s.c.DeadGroups(s.ctx, Filter{})
		s.ok(err)
		if len(got.Groups) != 3 || got.MoreGroups != 0 || got.MoreJobs != 0 {
			t.Fatalf("%+v", got)
		}
		report, mail := got.Groups[0], got.Groups[1]
		want := DeadGroup{Cause: mail.Cause, Queue: q, Kind: "mail", Error: "mailbox # is full", Jobs: 3, First: noon.Add(time.Minute), Last: noon.Add(5 * time.Minute)}
		if mail != want || report.Kind != "report" || report.Cause == mail.Cause || got.Groups[2].Jobs != 1 {
			t.Errorf("%+v\nwant second: %+v", got.Groups, want)
		}

		one, err := s.c.DeadGroups(s.ctx, Filter{Cause: mail.Cause, Since: noon.Add(2 * time.Minute)}, q)
		s.ok(err)
		if len(one.Groups) != 1 || one.Groups[0].Jobs != 2 {
			t.Errorf("one cause since a time: %+v", one)
		}
		if n, err := s.c.Count(s.ctx, q, Waiting, Filter{Cause: mail.Cause}); n != 0 || err != nil {
			t.Errorf("%d waiting jobs have a cause, %v", n, err)
		}
		if done, _ := finish(t, s.c.RetryAll(s.ctx, q, Filter{Cause: mail.Cause})); done.Done != 3 {
			t.Errorf("%d jobs retried, want 3", done.Done)
		}
		if _, err := s.c.DeadGroups(s.ctx, Filter{Cause: "mailbox"}); !errors.Is(err, ErrBadInput) {
			t.Errorf("a code that is none: %v", err)
		}
	})
}

func TestOnlyTheLargestGroupsAreListed(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		for i := range listedGroups + 6 {
			s.add(JobOptions{ID: fmt.Sprint("d", i), MaxAttempts: 1})
		}
		x := jobrun.Fetch{}
		for i, c := range s.claim(n, listedGroups+6) {
			i = max(i, 1) // two of them have one cause
			x.Settle = append(x.Settle, c.Settle("n", errors.New(strings.Repeat("x", i%20)+" "+strings.Repeat("y", i/20))))
		}
		s.exchange(n, x)
		got, err := s.c.DeadGroups(s.ctx, Filter{}, q)
		s.ok(err)
		if len(got.Groups) != listedGroups || got.Groups[0].Jobs != 2 || got.MoreGroups != 5 || got.MoreJobs != 5 {
			t.Errorf("%d groups, the first %+v, %d more with %d jobs", len(got.Groups), got.Groups[0], got.MoreGroups, got.MoreJobs)
		}
	})
}

func TestAnErrorLineNamesItsExceptionOnce(t *testing.T) {
	const stack = "\n\nTraceback (most recent call last):\n  File \"a.py\", line 1\n"
	for text, want := range map[string]string{
		"RuntimeError: x" + stack + "RuntimeError: x":  "RuntimeError: x",
		"PayError: x.y" + stack + "shop.PayError: x.y": "PayError: x.y",
		"RuntimeError: x" + stack + "KeyError: 'a'":    "RuntimeError: x KeyError: 'a'",
		"exit 1" + stack + "RuntimeError: x":           "exit 1 RuntimeError: x",
	} {
		if got := errorcause.Line(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
