package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

const shortWait = 100 * time.Millisecond

// hook sees each request before the fake API does. It returns true if it has answered.
type hook func(w http.ResponseWriter, r *http.Request, texts []string) bool

// fixture is the example on a real node.
type fixture struct {
	*app
	t      *testing.T
	client *queue.Client
	calls  atomic.Int64
}

func start(t *testing.T, wait time.Duration, before hook) *fixture {
	t.Parallel()
	f := &fixture{t: t}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.calls.Add(1)
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		var texts []string
		_ = json.Unmarshal(body, &texts) // fakeAPI refuses a bad body
		if before == nil || !before(w, r, texts) {
			fakeAPI(w, r)
		}
	}))
	t.Cleanup(server.Close)
	db := testkit.Must(openIndex(t.Context(), filepath.Join(t.TempDir(), "index.db")))
	t.Cleanup(func() { testkit.Check(t, db.Close()) })
	testkit.Must(db.ExecContext(t.Context(), "PRAGMA synchronous = off"))
	f.app = &app{api: API{URL: server.URL}, db: db, wait: wait}

	n := testkit.Must(newNode(node.Config{Redis: redistest.URL(t), Prefix: redistest.Prefix(t), Gossip: "off"}, f.app))
	f.client = testkit.Must(n.Client())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(t.Context()) }()
	t.Cleanup(func() { testkit.Check(t, <-ended) })
	return f
}

func (f *fixture) enqueue(tenant, id, body string) string {
	return testkit.Must(embed.Enqueue(f.t.Context(), f.client, Text{id, 1, body}, queue.JobOptions{Group: tenant, Retention: time.Hour}))
}

func (f *fixture) awaitState(id string, want queue.State) {
	f.t.Helper()
	testkit.Eventually(f.t, fmt.Sprintf("job %s is %v", id, want), func() bool {
		job, err := f.client.Find(f.t.Context(), id)
		return err == nil && job.State == want
	})
}

func (f *fixture) number(query string) (n int) {
	f.t.Helper()
	testkit.Check(f.t, f.db.QueryRowContext(f.t.Context(), query).Scan(&n))
	return n
}

func refuse(w http.ResponseWriter, seconds string) bool {
	w.Header().Set("Retry-After", seconds)
	w.WriteHeader(http.StatusTooManyRequests)
	return true
}

func TestTheGuideShowsThisCode(t *testing.T) {
	compact := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	source := compact(manual.Read(t, "examples/llm/jobs.go").Text)
	for _, block := range manual.Read(t, "docs/guides/limited-api.md").Blocks("go") {
		if !strings.Contains(source, compact(block.Code)) {
			t.Errorf("examples/llm/jobs.go lacks this block of the guide:\n%s", block.Code)
		}
	}
}

func Test300TextsNeedAtMostTenCalls(t *testing.T) {
	f := start(t, 2*time.Second, nil)
	for i := range 300 {
		f.enqueue("acme", fmt.Sprint(i), "text")
	}
	testkit.Eventually(t, "all texts have a vector", func() bool { return f.number("SELECT count(*) FROM vectors") == 300 })
	t.Logf("%d calls", f.calls.Load())
	if f.calls.Load() > 10 {
		t.Error("want at most 10 calls")
	}
}

func TestOneTextOfACallIsCancelledAlone(t *testing.T) {
	called, release := make(chan []string, 64), make(chan struct{})
	f := start(t, time.Minute, func(_ http.ResponseWriter, r *http.Request, texts []string) bool {
		called <- texts
		select {
		case <-release:
		case <-r.Context().Done():
		}
		return false
	})
	var ids []string
	for i := range 64 {
		ids = append(ids, f.enqueue("acme", fmt.Sprint(i), fmt.Sprint(i)))
	}
	<-called
	testkit.Must(f.client.Cancel(t.Context(), "embed", ids[0]))
	close(release)
	f.awaitState(ids[0], queue.Cancelled)
	for _, id := range ids[1:] {
		f.awaitState(id, queue.Completed)
	}
}

func TestARefusedTextIsDeadAloneAndIsRetriedAlone(t *testing.T) {
	var isRetry atomic.Bool
	f := start(t, 500*time.Millisecond, func(w http.ResponseWriter, _ *http.Request, texts []string) bool {
		if !isRetry.Load() {
			return false
		}
		if !slices.Equal(texts, []string{""}) {
			t.Errorf("the retry sent %q", texts)
		}
		fmt.Fprint(w, `[{"vector":[0]}]`)
		return true
	})
	first, empty, last := f.enqueue("acme", "a", "text"), f.enqueue("acme", "b", ""), f.enqueue("acme", "c", "text")
	f.awaitState(first, queue.Completed)
	f.awaitState(empty, queue.Dead)
	f.awaitState(last, queue.Completed)

	isRetry.Store(true)
	testkit.Check(t, f.client.Retry(t.Context(), "embed", []string{empty})[0].Err)
	f.awaitState(empty, queue.Completed)
}

func TestAsMany429sAsAttemptsMakeNoJobDead(t *testing.T) {
	var refusals atomic.Int64
	f := start(t, shortWait, func(w http.ResponseWriter, _ *http.Request, _ []string) bool {
		return refusals.Add(1) <= 3 && refuse(w, "1")
	})
	f.awaitState(f.enqueue("acme", "a", "text"), queue.Completed)
}

func TestA429HoldsOnlyItsTenant(t *testing.T) {
	f := start(t, shortWait, func(w http.ResponseWriter, r *http.Request, _ []string) bool {
		return r.Header.Get("Tenant") == "busy" && refuse(w, "3600")
	})
	refused, neighbour := f.enqueue("busy", "a", "text"), f.enqueue("acme", "a", "text")
	f.awaitState(refused, queue.Delayed)
	f.awaitState(neighbour, queue.Completed)

	held := f.enqueue("busy", "b", "text")
	f.awaitState(f.enqueue("acme", "b", "text"), queue.Completed)
	f.awaitState(held, queue.Waiting)
}

func TestAnAnswerIsStreamed(t *testing.T) {
	f := start(t, shortWait, nil)
	var shown strings.Builder
	testkit.Check(t, ask(t.Context(), f.client, "acme", "What is it?", &shown))
	if shown.String() != "It is 42.\n" {
		t.Errorf("the user saw %q", shown.String())
	}
}

// leaver is a user who leaves at the first word.
type leaver context.CancelFunc

func (leave leaver) Write(p []byte) (int, error) {
	if len(p) > 0 {
		leave()
	}
	return len(p), nil
}

func TestAUserWhoLeavesEndsTheRequestToTheAPI(t *testing.T) {
	var hasEnded atomic.Bool
	f := start(t, shortWait, func(w http.ResponseWriter, r *http.Request, _ []string) bool {
		fmt.Fprint(w, "It")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		hasEnded.Store(true)
		return true
	})
	ctx, leave := context.WithTimeout(t.Context(), time.Minute)
	defer leave()
	testkit.Check(t, ask(ctx, f.client, "acme", "What is it?", leaver(leave)))
	if ctx.Err() != context.Canceled {
		t.Error("the first word did not arrive while the job ran")
	}
	testkit.Eventually(t, "the request has ended", hasEnded.Load)
}

func TestEditsOfOneMinuteShareAJob(t *testing.T) {
	f := start(t, shortWait, nil)
	minute := time.Now().Truncate(time.Minute)
	edit := func(version int, after time.Duration) string {
		return testkit.Must(edited(t.Context(), f.client, "acme", Text{"a", version, "text"}, minute.Add(after)))
	}
	first := edit(1, 50*time.Second)
	if edit(2, time.Minute-shortWait) != first {
		t.Error("the second edit has its own job")
	}
	if edit(3, time.Minute) == first {
		t.Error("an edit of the next minute postpones the job")
	}
	testkit.Eventually(t, "the index has version 2", func() bool { return f.number("SELECT count(*) FROM vectors WHERE version = 2") == 1 })
}

func TestAnOlderVersionDoesNotOverwriteANewerOne(t *testing.T) {
	called, release := make(chan struct{}, 3), make(chan struct{})
	f := start(t, shortWait, func(_ http.ResponseWriter, r *http.Request, texts []string) bool {
		if texts[0] == "old" {
			called <- struct{}{}
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		return false
	})
	testkit.Check(t, f.client.CreateQueue(t.Context(), "embed"))
	testkit.Check(t, f.client.SetRetention(t.Context(), "embed", time.Hour))
	now := time.Now().Truncate(time.Minute).Add(-time.Millisecond)
	older := testkit.Must(edited(t.Context(), f.client, "acme", Text{"a", 1, "old"}, now))
	<-called
	f.awaitState(testkit.Must(edited(t.Context(), f.client, "acme", Text{"a", 2, "newer"}, now)), queue.Completed)
	close(release)
	f.awaitState(older, queue.Completed)
	if version := f.number("SELECT version FROM vectors"); version != 2 {
		t.Errorf("the index has version %d", version)
	}
}
