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

// HostGroup returns the name of the job group for the request's receiver, such as "host:shop.example". The
// name is "host:" and the host of the URL in lower case, with the port unless that is the default port, cut to
// 100 characters. For an invalid URL the name is "host:". If you enqueue a job of Kind with the group "host:",
// the job gets this group.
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
