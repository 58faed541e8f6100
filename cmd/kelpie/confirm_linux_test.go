package main

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
)

// bulkCase is an action on the jobs of queue mail in one state.
type bulkCase struct {
	command string
	verb    string // in the API and the dashboard; "" if only the command line has the action
	state   queue.State
}

// wayIn asks about n jobs, and returns the function that answers yes.
type wayIn func(s *mailQueue, c bulkCase, n int) (confirm func())

// Jobs arrive while an operator reads the question. The answer must not change them.
func TestAnActionKeepsToTheConfirmedJobs(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	ways := map[string]wayIn{"command line": askInTerminal, "API": askAPI, "dashboard": askDashboard}
	type changed struct{ counted, late int }
	// The API has no time of the question: it knows only the number, and allows 10 % more.
	events := map[string]struct {
		counted, leave, late int
		want                 map[string]changed
	}{
		"many more come":  {3, 0, 100, map[string]changed{"command line": {3, 0}, "API": {0, 0}, "dashboard": {0, 0}}},
		"one more comes":  {10, 0, 1, map[string]changed{"command line": {10, 0}, "API": {10, 1}, "dashboard": {10, 0}}},
		"one is replaced": {3, 1, 1, map[string]changed{"command line": {2, 0}, "API": {2, 1}, "dashboard": {2, 0}}},
	}
	for _, c := range []bulkCase{
		{"jobs remove -q mail --kind mail", "remove", queue.Waiting},
		{"jobs remove -q mail --all", "remove", queue.Delayed},
		{"jobs remove --all --state cancelled", "remove", queue.Cancelled},
		{"jobs remove --all --force", "", queue.Active},
		{"jobs cancel --all", "cancel", queue.Waiting},
		{"jobs cancel --kind mail", "cancel", queue.Delayed},
		{"jobs cancel -q mail --all", "cancel", queue.Active},
		{"queues purge mail", "", queue.Waiting},
		{"queues purge mail", "", queue.Delayed},
		{"dead purge", "remove", queue.Dead},
		{"dead retry --all", "retry", queue.Dead},
	} {
		for event, e := range events {
			for way, ask := range ways {
				if c.verb == "" && way != "command line" {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/%s/%s", way, c.command, c.state, event), func(t *testing.T) {
					s := newMailQueue(t, server)
					counted := s.add(c.state, e.counted, 1)
					confirm := ask(s, c, e.counted)
					for _, id := range counted[:e.leave] {
						testkit.Must(s.c.Remove(t.Context(), "mail", id, true))
					}
					late := s.add(c.state, e.late, 9) // they are first in line
					confirm()
					got := changed{s.changed(counted[e.leave:], c.state), s.changed(late, c.state)}
					if got != e.want[way] {
						t.Errorf("changed %+v, want %+v", got, e.want[way])
					}
					if n := s.audited(); n != got.counted+got.late {
						t.Errorf("the audit log has %d jobs, changed %+v", n, got)
					}
				})
			}
		}
	}
}

// An older job enters the state while the question is open, and is first in line there.
func TestAnUncountedJobDoesNotReplaceACountedOne(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	for _, c := range []bulkCase{
		{"jobs remove --all --state delayed", "remove", queue.Delayed},
		{"jobs remove --all --state waiting", "remove", queue.Waiting},
		{"jobs cancel --all --state active", "cancel", queue.Active},
	} {
		for way, ask := range map[string]wayIn{"command line": askInTerminal, "dashboard": askDashboard} {
			t.Run(way+"/"+c.command, func(t *testing.T) {
				s, ctx := newMailQueue(t, server), t.Context()
				counted := s.add(c.state, 3, 1)
				older := s.add(map[queue.State]queue.State{queue.Delayed: queue.Waiting, queue.Waiting: queue.Dead, queue.Active: queue.Waiting}[c.state], 1, 9)
				confirm := ask(s, c, 3)
				testkit.Must(s.c.Remove(ctx, "mail", counted[0], true))
				switch c.state {
				case queue.Delayed:
					testkit.Must(s.c.Reschedule(ctx, "mail", older[0], time.Minute, time.Time{}))
				case queue.Waiting:
					testkit.Check(t, s.c.Retry(ctx, "mail", older)[0].Err)
				case queue.Active:
					testkit.Must(s.session.Fetch(ctx, "mail", jobrun.Fetch{Want: 1}))
				}
				confirm()
				if got, other := s.changed(counted[1:], c.state), s.changed(older, c.state); got != 2 || other != 0 {
					t.Errorf("changed %d of the 2 counted jobs that were left, and %d others", got, other)
				}
			})
		}
	}
}

// A retried job was not among the waiting jobs of the question, although it is older.
func TestTheCommandLineLeavesOutAJobThatReturnsToWaiting(t *testing.T) {
	t.Parallel()
	s := newMailQueue(t, redistest.Dedicated(t))
	dead, waiting := s.add(queue.Dead, 1, 5), s.add(queue.Waiting, 2, 5)
	answer := s.inTerminal("Remove 2 waiting jobs", "queues", "purge", "mail")
	testkit.Must(s.c.Remove(t.Context(), "mail", waiting[0], false))
	testkit.Check(t, s.c.Retry(t.Context(), "mail", dead)[0].Err)
	if said := answer(); !strings.Contains(said, "1 waiting job of queue mail removed") || !strings.Contains(said, "left out 1 counted job: ") {
		t.Errorf("the terminal shows %q", said)
	}
	if s.changed(dead, queue.Waiting) != 0 {
		t.Error("the retried job was removed")
	}
}

func TestIDsThatAFileGainsAfterTheQuestionAreLeftOut(t *testing.T) {
	t.Parallel()
	s := newMailQueue(t, redistest.Dedicated(t))
	ids, path := s.add(queue.Waiting, 3, 5), t.TempDir()+"/ids"
	testkit.Check(t, os.WriteFile(path, []byte(ids[0]+"\n"), 0o600))
	answer := s.inTerminal("Remove the 1 job that", "jobs", "remove", "--file", path)
	testkit.Check(t, os.WriteFile(path, []byte(strings.Join(ids, "\n")), 0o600))
	if said := answer(); s.changed(ids, queue.Waiting) != 1 {
		t.Errorf("removed %d jobs: %s", s.changed(ids, queue.Waiting), said)
	}
}

// mailQueue is the queue mail in a namespace of its own.
type mailQueue struct {
	graveyard
	session *jobrun.Session
}

func newMailQueue(t *testing.T, server *redistest.Server) *mailQueue {
	prefix := redistest.Prefix(t)
	c := testkit.Must(queue.New(server.Client(t), queue.Options{Prefix: prefix}))
	t.Cleanup(func() { _ = c.Close() })
	return &mailQueue{graveyard{t: t, c: c, space: []string{"--redis", server.URL(), "--prefix", prefix}}, testkit.Must(jobrun.NewSession(store.Of(c), "n1-test"))}
}

// add returns the ids of n new jobs in a state. Their times are later than all before the call.
func (s *mailQueue) add(state queue.State, n, priority int) (ids []string) {
	ctx := s.t.Context()
	before := testkit.Must(store.Of(s.c).Now(ctx))
	testkit.Eventually(s.t, "the clock of Redis advances", func() bool { return testkit.Must(store.Of(s.c).Now(ctx)).Sub(before) > time.Millisecond })
	job := queue.Request{Kind: "mail", JobOptions: queue.JobOptions{Queue: "mail", Priority: &priority, Retention: time.Hour}}
	if state == queue.Delayed {
		job.Delay = time.Duration(10-priority) * time.Hour
	}
	for _, r := range s.c.EnqueueMany(ctx, slices.Repeat([]queue.Request{job}, n)) {
		testkit.Check(s.t, r.Err)
		if ids = append(ids, r.ID); state == queue.Cancelled {
			testkit.Must(s.c.Cancel(ctx, "mail", r.ID))
		}
	}
	if state == queue.Active || state == queue.Dead {
		var results jobrun.Fetch
		for _, claim := range testkit.Must(s.session.Fetch(ctx, "mail", jobrun.Fetch{Want: n})).Claims {
			results.Settle = append(results.Settle, claim.Settle("n1", queue.Discard(io.EOF)))
		}
		if state == queue.Dead {
			testkit.Must(s.session.Fetch(ctx, "mail", results))
		}
	}
	if wrong := s.changed(ids, state); wrong > 0 {
		s.t.Fatalf("%d of %d new jobs are not %s", wrong, n, state)
	}
	return ids
}

// changed returns how many of the jobs have left a state, or were told to stop.
func (s *mailQueue) changed(ids []string, state queue.State) (n int) {
	space := store.Of(s.c)
	told := testkit.Must(space.Redis.SMembers(s.t.Context(), space.Keys.Of("mail", "cancels")).Result())
	for i, place := range testkit.Must(space.Places(s.t.Context(), "mail", ids)) {
		if place.State != state || slices.Contains(told, ids[i]) {
			n++
		}
	}
	return n
}

// audited returns the number of jobs in the audit log.
func (s *mailQueue) audited() (n int) {
	for _, a := range testkit.Must(store.Of(s.c).AuditLog(s.t.Context(), store.MaxAuditEntries)) {
		n += a.Count
	}
	return n
}

// inTerminal runs a command until it asks the question. answer says yes, and returns what the
// command then writes to the terminal.
func (s *mailQueue) inTerminal(question string, args ...string) (answer func() string) {
	terminal := testkit.Must(os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0))
	s.t.Cleanup(func() { _ = terminal.Close() })
	testkit.Check(s.t, unix.IoctlSetPointerInt(int(terminal.Fd()), unix.TIOCSPTLCK, 0))
	number := testkit.Must(unix.IoctlGetUint32(int(terminal.Fd()), unix.TIOCGPTN))
	tty := testkit.Must(os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0))
	cmd := s.kelpie(args...)
	cmd.Stdin, cmd.Stderr = tty, tty
	testkit.Check(s.t, cmd.Start())
	s.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // if the test ends before the answer
	_ = tty.Close()                                               // so that a read ends with the command
	screen := bufio.NewReader(terminal)
	if asked, _ := screen.ReadString(']'); !strings.Contains(asked, question) {
		s.t.Fatalf("the terminal shows %q, want %q", asked, question)
	}
	return func() string {
		testkit.Must(terminal.WriteString("y\n"))
		said, _ := io.ReadAll(screen) // a closed terminal ends with an error
		if err := cmd.Wait(); err != nil {
			s.t.Errorf("%v: %s", err, said)
		}
		return string(said)
	}
}

func askInTerminal(s *mailQueue, c bulkCase, n int) func() {
	answer := s.inTerminal(fmt.Sprintf(" %d %s jobs of ", n, c.state), strings.Fields(c.command)...)
	return func() { answer() }
}

// serve returns a function that posts to the API and the dashboard. The answer must contain a
// match of the pattern want.
func (s *mailQueue) serve() (post func(path, contentType, body, want string) string) {
	h := testkit.Must(dashboard.Mount(s.c, dashboard.MountOptions{Authorize: func(*http.Request) dashboard.User {
		return dashboard.User{Name: "ann", Roles: []dashboard.Role{dashboard.Read, dashboard.Operate}}
	}}))
	server := httptest.NewServer(h)
	s.t.Cleanup(func() { server.Close(); h.Close() })
	server.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return func(path, contentType, body, want string) string {
		resp := testkit.Must(server.Client().Post(server.URL+path, contentType, strings.NewReader(body)))
		defer resp.Body.Close()
		text := resp.Status + "\n" + resp.Header.Get("Set-Cookie") + "\n" + string(testkit.Must(io.ReadAll(resp.Body)))
		if !regexp.MustCompile(want).MatchString(text) {
			s.t.Fatalf("POST %s: %s\nwant %s", path, text, want)
		}
		return text
	}
}

func askAPI(s *mailQueue, c bulkCase, n int) func() {
	post, path := s.serve(), fmt.Sprintf("/v1/queues/mail/%s/%s", c.state, c.verb)
	post(path, "application/json", `{}`, fmt.Sprintf(`"jobs":%d}`, n))
	return func() { post(path, "application/json", fmt.Sprintf(`{"expect":%d}`, n), `"complete":true|^409 `) }
}

var hiddenField = regexp.MustCompile(`<input type="hidden" name="(\w+)" value="([^"]*)">`)

func askDashboard(s *mailQueue, c bulkCase, n int) func() {
	post, path := s.serve(), fmt.Sprintf("/jobs/%s?state=%s", c.verb, c.state)
	answer := answerTo(post(path, formType, "all=yes", fmt.Sprintf(">%d %s jobs in queue mail", n, c.state)))
	return func() { post(path, formType, answer, `^303 |More jobs match now`) }
}
