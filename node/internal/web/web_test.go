package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

func TestParseBasePath(t *testing.T) {
	t.Parallel()
	for given, want := range map[string]string{"": "", "/": "", "/admin/jobs": "/admin/jobs", "/jobs/": "/jobs"} {
		if got, err := ParseBasePath(given); got != want || err != nil {
			t.Errorf("%q gives %q, %v; want %q", given, got, err, want)
		}
	}
	for _, bad := range []string{"jobs", "/a//b", "/a/../b", "/a b", "/{id}", "/jobs?x=1"} {
		if got, err := ParseBasePath(bad); err == nil {
			t.Errorf("%q is accepted as %q", bad, got)
		}
	}
}

func TestRestoreBasePath(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ sent, strippedByRouter, want string }{
		"a whole path stays":               {"/jobs/queues", "", "/jobs/queues"},
		"a proxy has stripped the base":    {"/queues", "", "/jobs/queues"},
		"a router has stripped the base":   {"/jobs/queues", "/jobs", "/jobs/queues"},
		"a page has the name of the base":  {"/jobs/jobs", "/jobs", "/jobs/jobs"},
		"the base alone gets a last slash": {"/jobs", "", "/jobs/"},
	} {
		t.Run(name, func(t *testing.T) {
			var got string
			next := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.URL.Path })
			http.StripPrefix(tt.strippedByRouter, RestoreBasePath("/jobs", next)).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", tt.sent, nil))
			if got != tt.want {
				t.Errorf("%q, want %q", got, tt.want)
			}
		})
	}
}

func TestOnlyTheStreamOfAPersonEndsAfterFiveMinutes(t *testing.T) {
	t.Parallel()
	for user, want := range map[string]time.Duration{"ada": 5 * time.Minute, "": time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			stopping, stop := context.WithTimeout(t.Context(), time.Hour)
			defer stop()
			r, began := httptest.NewRequest(http.MethodGet, "/", nil), time.Now()
			r.Header.Set("Authorization", "Bearer of-the-proxy")
			if user != "" {
				r.Header.Set(access.UserHeader, user)
			}
			ctx, end := UntilStop(stopping, httptest.NewRecorder(), r)
			defer end()
			<-ctx.Done()
			if time.Since(began) != want {
				t.Errorf("the stream of %q has ended after %v", user, time.Since(began))
			}
		})
	}
}
