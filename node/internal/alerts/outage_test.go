package alerts

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestANodeThatWaitsForRedisPostsOnceAlsoOverARestart(t *testing.T) {
	t.Parallel()
	var posts atomic.Int32
	var last atomic.Value
	chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m struct{ Key, Event, Title string }
		_ = json.NewDecoder(r.Body).Decode(&m)
		last.Store(fmt.Sprint(m))
		w.Header().Set("Connection", "close") // an open connection would keep the virtual clock from advancing
		if posts.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer chat.Close()
	env := Env{Name: "n1", Prefix: "kelpie", StateDir: t.TempDir(), Target: notifier.Target(chat.URL), HasJoined: func() bool { return false }}
	synctest.Test(t, func(t *testing.T) {
		for range 2 {
			stop := New(env).WatchRedis(t.Context())
			time.Sleep(5 * time.Minute)
			stop()
		}
	})
	if want := "{no-redis appeared Node n1 has not reached Redis for 1m15s.}"; posts.Load() != 2 || last.Load() != want {
		t.Errorf("%d posts, of which the first was refused; the last is %v", posts.Load(), last.Load())
	}
	testkit.Must(os.Stat(filepath.Join(env.StateDir, noteFile)))
}
