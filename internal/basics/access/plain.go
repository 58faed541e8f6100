package access

import (
	"net"
	"net/http"
	"net/netip"
	"time"
)

// AdmitsPlain reports whether a node with a certificate serves the API and the dashboard to a
// request without TLS. If the request has crossed a network, it records its tokens for Report.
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
