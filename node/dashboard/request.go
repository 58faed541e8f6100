package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
	"unicode"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Pages and actions need the same checks: that the request does not come from another site, who the caller is, and
// whether the caller has the role and may use the queue. request.run makes these checks before the handler is
// called, so that no handler can forget one. Public routes, such as the login page, get only the first check. After
// an action the browser is sent back to where it came from, and localAddress keeps such a redirect inside the
// dashboard.

const maxForm = 256 << 10 // bytes

// request is one HTTP request, with its Form parsed. For a public route, caller, client and monitor are nil.
type request struct {
	*http.Request
	*dashboard
	base     string // the prefix of all links; see loopbackBase
	w        http.ResponseWriter
	ctx      context.Context
	zone     zone
	caller   *access.Caller
	client   *queue.Client
	monitor  *overview.Monitor
	seen     *overview.Snapshot // the result of the method snapshot, once it has been called
	recorded []store.AuditEntry // the audit entries of its action
	outcome  *outcome           // how its action has ended
}

// run checks a request and serves it.
func (r *request) run(rt route) (err error) {
	if r.origins.Check(r.Request) != nil {
		return fail(http.StatusForbidden, "A page of another site sent this request. Nothing was changed.")
	}
	if rt.role == public {
		if err := r.readForm(maxForm); err != nil {
			return err
		}
		return rt.serve(r)
	}
	if r.caller, err = r.identify(); err != nil {
		_ = r.readForm(maxForm) // it only says where to go after the login
		return r.askForLogin(err)
	}
	if err := r.readForm(rt.formLimit()); err != nil {
		return err
	}
	if err := cmp.Or(r.need(access.Read), r.need(rt.role)); err != nil {
		return err
	}
	if r.client, err = r.source.Client(); err != nil {
		return err
	}
	r.client = queuecontrol.Private.WithReach(r.client, store.Reach{MayUse: r.caller.MayUse})
	if r.monitor, err = r.source.Monitor(); err != nil {
		return err
	}
	if name := r.PathValue("queue"); name != "" {
		if err := r.mayUse(name); err != nil {
			return err
		}
	}
	if r.PostForm.Get("once") != "" {
		return r.actOnce(rt.serve)
	}
	return rt.serve(r)
}

// formLimit returns how many bytes the form of a route may have.
func (rt route) formLimit() int64 {
	if rt.pattern == "POST "+editPath || rt.pattern == "POST "+newPath {
		return maxForm + maxPayloadField
	}
	return maxForm
}

func (r *request) readForm(limit int64) error {
	r.Body = http.MaxBytesReader(r.w, r.Body, limit)
	if err := r.ParseForm(); input.Interrupted(err) {
		return fail(http.StatusRequestTimeout, "The request did not arrive completely. Nothing was changed. Send it again.")
	} else if err != nil {
		return fail(http.StatusBadRequest, "The request cannot be read: %v.", err)
	}
	return nil
}

func (r *request) need(role access.Role) error {
	if !r.caller.Has(role) && (role != access.Retry || !r.caller.MayRetry()) {
		return fail(http.StatusForbidden, "%s", sentence(r.caller.Label()+" lacks the role "+string(role)))
	}
	return nil
}

// mayUse checks the name of a queue, and that the caller may use it.
func (r *request) mayUse(name string) error {
	if err := jobdata.CheckName("queue", name); err != nil {
		return fail(http.StatusBadRequest, "%s", sentence(err.Error()))
	}
	if !r.caller.MayUse(name) {
		return fail(http.StatusForbidden, "Token %s may not use queue %s.", r.caller.Name, name)
	}
	return nil
}

// value returns a parameter of the form or the query, without spaces around it.
func (r *request) value(name string) string { return strings.TrimSpace(r.Form.Get(name)) }

// isRefresh reports whether the request comes from the script, which updates a page that is already open.
func (r *request) isRefresh() bool { return r.Header["Kelpie-Part"] != nil }

// back returns the address of the page on which an action began.
func (r *request) back() string {
	address := r.PostForm.Get("back")
	if from, err := url.Parse(r.Referer()); address == "" && err == nil {
		if rest, ok := strings.CutPrefix(from.RequestURI(), r.base); ok {
			address = rest
		}
	}
	return localAddress(address)
}

// parentFolder matches what browsers read as "..".
var parentFolder = regexp.MustCompile(`(?i)/(\.|%2e){2}(/|#| *$)`)

// localAddress returns address if it stays below the base path. For any other address it returns the start page, so
// that a crafted link cannot redirect the user to another site.
func localAddress(address string) string {
	path, _, _ := strings.Cut(address, "?")
	if !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") || strings.Contains(path, `\`) || strings.ContainsFunc(address, unicode.IsControl) ||
		parentFolder.MatchString(path) {
		return "/"
	}
	return address
}

// redirect sends the browser to another page. The script gets status 204 instead of 303, because fetch would follow
// a 303 by itself, without the script noticing.
func (r *request) redirect(address string) error {
	status := http.StatusSeeOther
	if r.isRefresh() || r.Header["Kelpie-Dialog"] != nil {
		status = http.StatusNoContent
	}
	r.renewDeadline()
	r.w.Header().Set("Location", r.base+address)
	r.w.WriteHeader(status)
	return nil
}

// renewDeadline restarts the write timeout, so that an action which has taken long can still answer.
func (r *request) renewDeadline() {
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(30 * time.Second)) // the write reports a closed connection
}
