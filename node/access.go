package node

import (
	"net/url"
	"strings"

	"github.com/kelpiehq/kelpie/node/internal/web"
)

// A node can serve an HTTP API, and some mistakes in its settings would lock out the users or let in everybody. For
// example, if the API needs no token on this machine (HTTPOpen) and also allows all web origins, any web page in a
// local browser could use it. The checks below find such mistakes in a Config before the node starts. The access
// control itself is in package internal/basics/access.

// checkAccess adds to e the faults in the settings for TLS, the base path and the allowed origins (CORS). It reads
// no file.
func (c Config) checkAccess(e *ConfigError) {
	if (c.HTTPCert == "") != (c.HTTPKey == "") {
		e.add("HTTPCert HTTPKey", "http cert and http key: TLS needs both")
	}
	if _, err := web.ParseBasePath(c.HTTPBasePath); err != nil {
		e.add("HTTPBasePath", "http base path %q: %v", c.HTTPBasePath, err)
	}
	for _, origin := range c.HTTPOrigins {
		switch {
		case origin == "*" && c.HTTPOpen:
			e.add("HTTPOrigins HTTPOpen", "http origin *: with http open, every web page could use the API without a token; name the origins")
		case origin != "*" && !isOrigin(origin):
			e.add("HTTPOrigins", "http origin %q: must be * or like https://app.example.com, in lower case, without a path and without the default port", origin)
		}
	}
}

// isOrigin reports whether a browser could send s as its Origin header.
func isOrigin(s string) bool {
	u, err := url.Parse(s)
	if err != nil || u.Hostname() == "" || strings.Contains(s, "*") || s != strings.ToLower(u.Scheme+"://"+u.Host) {
		return false
	}
	// Browsers leave out the default port, so an origin that names this port would never match.
	isHTTPOrigin := u.Scheme == "http" && u.Port() != "80"
	isHTTPSOrigin := u.Scheme == "https" && u.Port() != "443"
	return isHTTPOrigin || isHTTPSOrigin
}
