package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/kelpiehq/kelpie/node/dashboard"
)

// place is where the browser finds the dashboard.
type place struct {
	name, base string
	mounted    bool
	past       func(*testing.T, *shop) // plays what has happened before the nodes start; may be nil
}

var (
	atRoot    = place{name: "root", base: "/kelpie"} // on loopback, a node without a base path moves its pages there
	belowPath = place{name: "base-path", base: "/admin/jobs"}
	mounted   = place{name: "mounted", base: "/admin/jobs", mounted: true}
)

// apiBase is the base path that the nodes are started with.
func (p place) apiBase() string {
	if p.base == atRoot.base {
		return ""
	}
	return p.base
}

// everywhere runs a test at the root of a node, and in an application.
func everywhere(t *testing.T, withCrash bool, test func(browser)) {
	for _, p := range []place{atRoot, mounted} {
		t.Run(p.name, func(t *testing.T) { test(start(t, p, withCrash)) })
	}
}

// loggingWriter is the wrapper of a middleware.
type loggingWriter struct{ http.ResponseWriter }

func (w loggingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// startApplication mounts the dashboard behind a login with a cookie, and returns the server's URL.
func (s *shop) startApplication(t *testing.T) string {
	users := map[string]dashboard.User{
		s.tokens["ada"]:   {Name: "ada", Roles: []dashboard.Role{dashboard.Read, dashboard.Payload, dashboard.Operate}},
		s.tokens["guest"]: {Name: "guest", Roles: []dashboard.Role{dashboard.Read}},
	}
	user := func(r *http.Request) dashboard.User {
		if c, err := r.Cookie("session"); err == nil {
			return users[c.Value]
		}
		return dashboard.User{}
	}
	jobs := must(dashboard.Mount(s.jobs, dashboard.MountOptions{BasePath: s.base, Authorize: user}))
	mux := http.NewServeMux()
	mux.HandleFunc(s.base+"/", func(w http.ResponseWriter, r *http.Request) {
		if user(r).Name == "" {
			http.Redirect(w, r, "/login", http.StatusFound)
		} else {
			jobs.ServeHTTP(loggingWriter{w}, r)
		}
	})
	mux.HandleFunc("GET /login", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<!doctype html><form method="post">Shop login <input name="token"></form>`)
	})
	mux.HandleFunc("POST /login", func(w http.ResponseWriter, r *http.Request) {
		http.SetCookie(w, &http.Cookie{Name: "session", Value: r.FormValue("token")})
		http.Redirect(w, r, s.base+"/", http.StatusSeeOther)
	})
	mux.HandleFunc("/favicon.ico", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) { t.Error("a request left the base path:", r.URL) })
	server := httptest.NewUnstartedServer(mux)
	server.Config.WriteTimeout = 5 * time.Second
	server.Start()
	t.Cleanup(func() { jobs.Close(); server.Close() })
	return server.URL
}

// endSession shows that an open page follows the redirect of the application's login.
func endSession(b browser) {
	b.open("/dead")
	eval[string](b, `document.cookie = "session=over; path=/"`)
	b.see("Shop login")
	b.login("ada")
}

// postFromAnotherOrigin uses another port, to which the browser's cookies belong too.
func postFromAnotherOrigin(b browser) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><form method="post" action="%s/queues/mail/pause"><button name="confirmed" value="yes">Win</button></form>`, b.url+b.base)
	}))
	defer other.Close()
	act(b, chromedp.Navigate(other.URL))
	b.click("button", "Win")
	b.see("A page of another site sent this request.")
	b.expectError("status of 403")
	if b.queue("mail").Paused {
		b.t.Error("the queue is paused")
	}
}

func TestANodeWithABasePath(t *testing.T) {
	b := start(t, belowPath, false)
	b.run("live", watchUpdates)
	b.run("link", func(b browser) {
		b.open("/login?next=/audit")
		b.at("/audit")
	})
	b.run("logout", changeUser)
}
