package dashboard

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

const (
	loginLasts   = 30 * 24 * time.Hour
	deleteCookie = -time.Second
)

func loginRoutes() []route {
	return []route{
		{"GET /login", public, loginPage},
		{"POST /login", public, login},
		{"POST /logout", public, logout},
	}
}

var forwardedTLS = regexp.MustCompile(`(?i)^[^,]*\bproto="?https\b`)

// hasTLS reports whether the browser uses TLS, to this node or to a proxy.
func (r *request) hasTLS() bool {
	return r.TLS != nil || strings.HasPrefix(r.Header.Get("X-Forwarded-Proto"), "https") || forwardedTLS.MatchString(r.Header.Get("Forwarded"))
}

// tokenCookie returns the name of the cookie with the token, or "" if the token would cross a
// network in plain text. The address in the browser counts, so a container's port on 127.0.0.1 works.
func (r *request) tokenCookie() string {
	switch {
	case r.hasTLS() && r.source.BasePath != "": // browsers accept __Host- only for the path /
		return "__Secure-kelpie"
	case r.hasTLS():
		return "__Host-kelpie"
	case access.IsLoopback(r.Host) && !access.IsProxied(r.Request):
		return "kelpie-token"
	}
	return ""
}

func (r *request) setCookie(name, value string, lasts time.Duration) {
	http.SetCookie(r.w, &http.Cookie{
		Name: name, Value: value, Path: cmp.Or(r.source.BasePath, "/"), MaxAge: int(lasts.Seconds()),
		HttpOnly: true, Secure: r.hasTLS(), SameSite: http.SameSiteStrictMode,
	})
}

// identify is findCaller with metrics.
func (r *request) identify() (*access.Caller, error) {
	caller, err := r.findCaller()
	r.source.Checked(caller, err)
	return caller, err
}

// findCaller accepts the cookie, and all that the API accepts.
func (r *request) findCaller() (*access.Caller, error) {
	guard := r.source.Guard
	caller, err := guard.Identify(r.Request)
	if c, missing := r.Cookie(r.tokenCookie()); missing == nil && guard.HasTokens() && !access.NamesUser(r.Request) {
		caller, err = guard.ByToken(c.Value)
	}
	return caller, err
}

func hasExpired(err error) bool {
	_, ok := errors.AsType[*access.ExpiredError](err)
	return ok
}

func (r *request) forgetToken() {
	if c, err := r.Cookie(r.tokenCookie()); err == nil {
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
	if !hasExpired(refusal) { // else the login page needs the cookie, to say so
		r.forgetToken()
	}
	return r.redirect(link("/login", "next", next))
}

type loginView struct {
	HasTokens, Private bool
	Next, Error        string
	Address            string // on which this node has got the request
}

func (r *request) showLogin(status int, problem string) error {
	if !r.source.Guard.On() {
		status = http.StatusNotFound
	}
	v := loginView{HasTokens: r.source.Guard.HasTokens(), Private: r.tokenCookie() != "", Next: localAddress(r.value("next")), Error: problem}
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
		r.forgetToken()
	}
	return r.showLogin(http.StatusUnauthorized, sentence(err.Error()))
}

func login(r *request) error {
	if r.tokenCookie() == "" {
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
	r.setCookie(r.tokenCookie(), secret, loginLasts)
	return r.redirect(localAddress(r.value("next")))
}

func logout(r *request) error {
	r.setCookie(r.tokenCookie(), "", deleteCookie)
	return r.redirect("/login")
}
