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

// A receiver that answers 429 (Too Many Requests) wants fewer requests in general, so delaying only the one webhook
// would not help. The handler therefore holds (pauses) the job's whole group, which is the set of jobs in the queue
// that share a key. For example, after a 429 with "Retry-After: 30", the group is paused for 30 s. A producer can
// group its webhooks by receiver with Request.HostGroup. Such a group is held only if Options.Hold names its host.

// A 429 without Retry-After holds a group for defaultHold. No hold is longer than maxHold.
const (
	defaultHold = 5 * time.Second
	maxHold     = time.Hour
)

// HostGroup returns the name of the job group for the request's receiver, such as "host:shop.example". The
// name is "host:" and the host of the URL in lower case, with the port unless that is the default port, cut to
// 100 characters. For an invalid URL the name is "host:". If you enqueue a job of Kind with the group "host:",
// the job gets this group.
func (r Request) HostGroup() string { return weburl.Group(r.URL) }

// hold returns how long the receiver wants no more requests, or 0 if the answer asks for no pause.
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

// mayHold reports whether an answer from the receiver at u may pause the group. A "host:" group is paused only if
// Options.Hold names the host, because many customers can share a host, and the rate limit of one customer would
// then stop all of them.
func (h *Handler) mayHold(group string, u *url.URL) bool {
	host := weburl.PlainHost(u.Hostname())
	return !strings.HasPrefix(group, weburl.GroupPrefix) ||
		slices.ContainsFunc(h.hold, func(named string) bool { return named == "*" || weburl.PlainHost(named) == host })
}

var hostName = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)*$`)

// isHost reports whether text is a host name or an IP address, without a port.
func isHost(text string) bool {
	_, _, noPort := net.SplitHostPort(text)
	_, noAddress := netip.ParseAddr(weburl.PlainHost(text))
	return noPort != nil && (noAddress == nil || hostName.MatchString(weburl.PlainHost(text)))
}
