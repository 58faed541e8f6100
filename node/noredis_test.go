package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

// inbox is a chat and an outside monitor. It runs in real time, beside nodes in virtual time.
type inbox struct {
	mu       sync.Mutex
	messages []string
	calls    int
}

func (b *inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	w.Header().Set("Connection", "close") // an open connection would keep the virtual clock from advancing
	var m struct{ Key, Event, Title string }
	if json.NewDecoder(r.Body).Decode(&m) != nil {
		b.calls++
		return
	}
	b.messages = append(b.messages, m.Key+" "+m.Event+" "+m.Title)
}

// expect lets time pass, and checks what has arrived meanwhile: one message that begins with want, or none.
func (b *inbox) expect(t *testing.T, within time.Duration, want string, calls int) {
	t.Helper()
	time.Sleep(within)
	b.mu.Lock()
	defer b.mu.Unlock()
	isWanted := len(b.messages) == 1 && strings.HasPrefix(b.messages[0], want)
	if want == "" {
		isWanted = b.messages == nil
	}
	if !isWanted || b.calls != calls {
		t.Errorf("the chat got %q, want %q; the monitor got %d calls, want %d", b.messages, want, b.calls, calls)
	}
	b.messages, b.calls = nil, 0
}

func TestAnOutageOfRedisSendsOneMessageDuringItAndOneAfterIt(t *testing.T) {
	testkit.Slow(t)
	for name, tt := range map[string]struct {
		nodes   int
		freezes bool // Redis; else it is killed
		alert   string
	}{
		"three nodes": {3, false, "no-redis appeared Redis has been unreachable for 1m"},
		"one node":    {1, true, "no-redis appeared Node n0 has not reached Redis for 1m"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := new(inbox)
			receiver := httptest.NewServer(got)
			defer receiver.Close()
			virtual.Only(t, func(t *testing.T) {
				h, server := newOwnTestCluster(t, redistest.WithAOF("everysec"))
				for i := range tt.nodes {
					c := h.config(fmt.Sprint("n", i))
					c.Notify, c.NotifyAlive = receiver.URL, receiver.URL
					h.startWorking(c)
				}
				got.expect(t, 30*time.Second, "", 1)
				down, up := server.Kill, server.Restart
				if tt.freezes {
					down, up = server.Pause, server.Resume
				}
				down()
				got.expect(t, 3*time.Minute, tt.alert, 0)
				up()
				got.expect(t, 100*time.Second, "no-redis ended Redis was unreachable for ", 2)
			})
		})
	}
}
