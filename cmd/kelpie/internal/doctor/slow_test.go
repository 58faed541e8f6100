package doctor

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
)

func TestARedisThatHasAnsweredIsSlow(t *testing.T) {
	t.Parallel()
	server, d := redistest.Dedicated(t), &doctor{}
	d.Redis, d.Prefix = connect.URL(server.URL()), "kelpie"
	_, done := d.connectRedis(t.Context())
	defer done()
	server.Pause()
	defer server.Resume()
	for _, check := range []checkFunc{d.checkRights, d.checkKeys, d.checkTimes} {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if found := check(ctx); len(found) != 1 || !strings.Contains(found[0].Found, "is slow") {
			t.Errorf("got %+v", found)
		}
		cancel()
	}
}
