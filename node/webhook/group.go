package webhook

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/weburl"
)

// Lengths of a hold.
const (
	defaultHold = 5 * time.Second
	maxHold     = time.Hour
)

// HostGroup returns the group of the receiver: "host:" and the host of the URL in lower case, with
// its port unless that is the default, cut to 100 characters. Kind gives it to a job whose group
// is "host:". For an invalid URL it returns "host:".
func (r Request) HostGroup() string { return weburl.Group(r.URL) }

// hold returns for how long the answer asks for no more requests, or 0.
func (a answer) hold() time.Duration {
	wait, asked := retryAfter(a.header, a.at, maxHold)
	switch {
	case a.status == http.StatusTooManyRequests && !asked:
		return defaultHold
	case a.status == http.StatusTooManyRequests, a.status == http.StatusServiceUnavailable:
		return wait
	}
	return 0
}

// mayHold reports whether the receiver at u may hold a group. Many customers can share a host, so
// the group of a host needs Options.Hold.
func (h *Handler) mayHold(group string, u *url.URL) bool {
	host := weburl.PlainHost(u.Hostname())
	return !strings.HasPrefix(group, weburl.GroupPrefix) ||
		slices.ContainsFunc(h.hold, func(named string) bool { return named == "*" || weburl.PlainHost(named) == host })
}

var hostName = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)*$`)

// isHost reports whether text is a name or an address, without a port.
func isHost(text string) bool {
	_, _, noPort := net.SplitHostPort(text)
	_, noAddress := netip.ParseAddr(weburl.PlainHost(text))
	return noPort != nil && (noAddress == nil || hostName.MatchString(weburl.PlainHost(text)))
}
