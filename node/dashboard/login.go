package dashboard

import (
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// A browser cannot send a token in a header as a program does. So the user enters the token once on the login page,
// and gets a session cookie that stands for it. A logout is recorded (see logouts.go), so that a copy of the cookie
// stops working too. If a proxy or the surrounding application has already identified the user, there is no login
// page.

func loginRoutes() []route {
	return []route{
		{"GET /login", public, loginPage},
		{"POST /login", public, login},
		{"POST /logout", public, logout},
	}
}

// identify calls findCaller, and counts the result in the metrics.
func (r *request) identify() (*access.Caller, error) {
	caller, err := r.findCaller()
	r.source.Checked(caller, err)
	return caller, err
}

// findCaller identifies the caller by its session cookie, or in any way that the HTTP API accepts.
func (r *request) findCaller() (*access.Caller, error) {
	guard := r.source.Guard
	c, missing := r.Cookie(r.sessionCookie())
	if missing != nil || !guard.HasTokens() || access.NamesUser(r.Request) {
		return guard.Identify(r.Request)
	}
	session, caller, err := guard.BySession(c.Value)
	maxAge := logoutsFresh
	if r.Method == http.MethodPost {
		maxAge = 0
	}
	if err == nil && r.logouts.hasEnded(r.ctx, session, maxAge) {
		return nil, access.ErrSessionEnded
	}
	return caller, err
}

func hasExpired(err error) bool {
	_, ok := errors.AsType[*access.ExpiredError](err)
	return ok
}

func (r *request) forgetSession() {
	if c, err := r.Cookie(r.sessionCookie()); err == nil {
		r.setCookie(c.Name, "", deleteCookie)
	}
}

// askForLogin answers a request that identify has refused.
func (r *request) askForLogin(refusal error) error {
	if r.source.Guard.IsMounted() {
		return fail(http.StatusForbidden, "The application gives you no role here. Log in to it, or ask for the role read.")
	}
	if errors.Is(refusal, access.ErrBadUser) {
		return fail(http.StatusBadRequest, "%s", sentence(refusal.Error()))
	}
	if access.NamesUser(r.Request) {
		return fail(http.StatusUnauthorized, "You are logged in, but this node refuses the token of the proxy: %v. Tell your administrator.", refusal)
	}
	if !r.source.Guard.HasTokens() {
		return r.showLogin(http.StatusUnauthorized, "")
	}
	next := r.URL.RequestURI()
	if r.Method == http.MethodPost {
		next = r.back()
	}
	if !hasExpired(refusal) { // after an expiry the cookie stays, so that the login page can say why
		r.forgetSession()
	}
	return r.redirect(link("/login", "next", next))
}

type loginView struct {
	HasTokens, Private bool
	Next, Error        string
	Address            string // the local address at which this node received the request
}

func (r *request) showLogin(status int, problem string) error {
	if !r.source.Guard.On() {
		status = http.StatusNotFound
	}
	v := loginView{HasTokens: r.source.Guard.HasTokens(), Private: r.sessionCookie() != "", Next: localAddress(r.value("next")), Error: problem}
	if own, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		v.Address = own.String()
	}
	return r.renderStatus(status, "login", "Log in", v)
}

func loginPage(r *request) error {
	_, err := r.findCaller()
	if access.NamesUser(r.Request) { // the proxy does the login
		return r.redirect(localAddress(r.value("next")))
	}
	if !hasExpired(err) {
		return r.showLogin(http.StatusOK, "")
	}
	if strings.Contains(r.Header.Get("Accept"), "text/html") { // a person sees this answer, and not only the script
		r.forgetSession()
	}
	return r.showLogin(http.StatusUnauthorized, sentence(err.Error()))
}

func login(r *request) error {
	if r.sessionCookie() == "" {
		return r.showLogin(http.StatusForbidden, "")
	}
	secret := strings.TrimSpace(r.PostForm.Get("token"))
	caller, err := r.source.Guard.ByToken(secret)
	switch r.source.Checked(caller, err); {
	case strings.Contains(secret, "sha256:"):
		return r.showLogin(http.StatusUnauthorized, "This is a line of the token file. The token itself begins with klp_.")
	case err != nil:
		return r.showLogin(http.StatusUnauthorized, sentence(err.Error()))
	case !caller.Has(access.Read):
		return r.showLogin(http.StatusForbidden, "Token "+caller.Name+" lacks the role read.")
	}
	r.endSession() // end the old session now; once its cookie is replaced, no logout can
	r.setCookie(r.sessionCookie(), access.NewSession(secret), access.SessionLasts)
	return r.redirect(localAddress(r.value("next")))
}

func logout(r *request) error {
	r.endSession()
	r.forgetSession()
	return r.redirect("/login")
}

// endSession ends the session of the request, so that its cookie and all copies of it stop working.
func (r *request) endSession() {
	if c, missing := r.Cookie(r.sessionCookie()); missing == nil {
		// even if the token has expired, because its expiry can be extended
		if session, _, _ := r.source.Guard.BySession(c.Value); session.ID != "" {
			r.logouts.add(r.ctx, session)
		}
	}
}
