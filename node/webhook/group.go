package webhook

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// hostGroup stands for the group of the receiver, and begins the name of that group.
const hostGroup = "host:"

// Lengths of a hold.
const (
	defaultHold = 5 * time.Second
	maxHold     = time.Hour
)

// HostGroup returns the group of the receiver: "host:" and the host of the URL in lower case, with
// its port unless that is the default, cut to 100 characters. Kind gives it to a job whose group
// is "host:". For an invalid URL it returns "host:".
func (r Request) HostGroup() string {
	u, err := parseTarget(r.URL)
	if err != nil {
		return hostGroup
	}
	host := plainHost(u.Hostname())
	if port, _ := strconv.Atoi(u.Port()); port != 0 && strconv.Itoa(port) != defaultPorts[u.Scheme] {
		host = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return clip(hostGroup+escapeQuery(host), 100)
}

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
	host := plainHost(u.Hostname())
	return !strings.HasPrefix(group, hostGroup) ||
		slices.ContainsFunc(h.hold, func(named string) bool { return named == "*" || plainHost(named) == host })
}

var hostName = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)*$`)

// isHost reports whether text is a name or an address, without a port.
func isHost(text string) bool {
	_, _, noPort := net.SplitHostPort(text)
	_, noAddress := netip.ParseAddr(plainHost(text))
	return noPort != nil && (noAddress == nil || hostName.MatchString(plainHost(text)))
}
