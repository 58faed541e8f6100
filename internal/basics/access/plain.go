package access

import (
	"net"
	"net/http"
	"net/netip"
	"time"
)

// A node that has a TLS certificate may still get requests in plain HTTP, from clients that have not switched to
// TLS. The token of such a request can be read on the network. So the node serves those requests only if they come
// from its own machine, or if Options.Plain allows them. In any case it remembers the tokens that have crossed the
// network in the clear, so that operators learn which tokens are exposed.

// AdmitsPlain reports whether a node with a certificate serves the API and the dashboard to a request without TLS.
// If the request has crossed a network, AdmitsPlain records its tokens for Report.
func (g *Guard) AdmitsPlain(r *http.Request) bool {
	if isFromOwnAddress(r) {
		return true
	}
	secrets := []string{bearerOf(r)}
	for _, c := range r.Cookies() {
		if s, err := g.unseal(c.Value); err == nil {
			secrets = append(secrets, s.Token)
		}
	}
	for _, secret := range secrets {
		if t, err := g.find(secret); err == nil {
			g.sentPlain.add(t.Hash, time.Now())
		}
	}
	return g.plain
}

// isFromOwnAddress reports whether both ends of the connection are on this machine, as with "ssh -L".
func isFromOwnAddress(r *http.Request) bool {
	own, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if !ok {
		return false
	}
	local, remote := ipOf(own.String()), ipOf(r.RemoteAddr)
	return local.IsValid() && local == remote || local.IsLoopback() && remote.IsLoopback()
}

func ipOf(address string) netip.Addr {
	parsed, _ := netip.ParseAddrPort(address) // not valid after an error
	return parsed.Addr().Unmap()
}
