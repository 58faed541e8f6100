package dashboard

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// An operator reaches two clusters through tunnels at 127.0.0.1:9746 and 127.0.0.1:9747, and runs her own application
// at 127.0.0.1:8000. Cookies ignore ports, so her browser takes all three for one site. Two rules keep them apart:
//
//   - On loopback, pages that need a login cookie move to the path /kelpie, which other servers are unlikely to have.
//   - The name of a cookie ends with the port.
//
// Neither applies behind a proxy, which may pass only some paths, and may send each request to another port.

const (
	loopbackBase = "/kelpie"
	deleteCookie = -time.Second
)

// tokenCookies are the names of the cookies in which release 1.9 has left the token itself.
var tokenCookies = []string{"kelpie-token", "__Host-kelpie", "__Secure-kelpie"}

// isOnLoopback reports whether the browser has used a loopback address. It goes by the Host header, so that it also
// covers a tunnel and a container's port on 127.0.0.1.
func isOnLoopback(r *http.Request) bool { return access.IsLoopback(r.Host) && !access.IsProxied(r) }

// moveOnLoopback returns the handler of a node without a base path. The handler "root" serves the pages at /, and
// the handler "moved" serves the same pages below loopbackBase.
func (d *dashboard) moveOnLoopback(root, moved http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		needsCookie := r.Header["Authorization"] == nil && d.source.Guard.HasTokens()
		switch {
		case isOnLoopback(r) && strings.HasPrefix(r.URL.Path, loopbackBase+"/"):
			moved.ServeHTTP(w, r)
		case isOnLoopback(r) && r.URL.Path == loopbackBase:
			http.Redirect(w, r, loopbackBase+"/", http.StatusTemporaryRedirect)
		case isOnLoopback(r) && needsCookie: // browsers do not remember this kind of redirect, so a rollback works
			http.Redirect(w, r, loopbackBase+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		default:
			root.ServeHTTP(w, r)
		}
	})
}

var forwardedTLS = regexp.MustCompile(`(?i)^[^,]*\bproto="?https\b`)

// hasTLS reports whether the browser uses TLS, to this node or to a proxy.
func (r *request) hasTLS() bool {
	return r.TLS != nil || strings.HasPrefix(r.Header.Get("X-Forwarded-Proto"), "https") || forwardedTLS.MatchString(r.Header.Get("Forwarded"))
}

// sessionCookie returns the name of the cookie of a login, or "" if the token would cross a network in plain text.
func (r *request) sessionCookie() string {
	name := r.withPort("kelpie-session")
	switch {
	case r.hasTLS() && r.base != "": // browsers accept __Host- only for the path /
		return "__Secure-" + name
	case r.hasTLS():
		return "__Host-" + name
	case isOnLoopback(r.Request):
		return name
	}
	return ""
}

func (r *request) withPort(name string) string {
	if port := (&url.URL{Host: r.Host}).Port(); port != "" && !access.IsProxied(r.Request) {
		return name + "-" + port
	}
	return name
}

func (r *request) setCookie(name, value string, lasts time.Duration) {
	r.setCookieAt(r.base, name, value, lasts)
}

func (r *request) setCookieAt(base, name, value string, lasts time.Duration) {
	http.SetCookie(r.w, &http.Cookie{
		Name: name, Value: value, Path: cmp.Or(base, "/"), MaxAge: int(lasts.Seconds()),
		HttpOnly: true, Secure: r.hasTLS(), SameSite: http.SameSiteStrictMode,
	})
}

// deleteTokenCookies stops the browser from sending a token to other servers for up to 30 more days.
func (r *request) deleteTokenCookies() {
	for _, name := range tokenCookies {
		if len(r.CookiesNamed(name)) > 0 {
			r.setCookieAt(r.source.BasePath, name, "", deleteCookie)
		}
	}
}
