package gossipconf

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/basics/netio"
)

// A wrong gossip address, or a port that is taken, would otherwise show only when the node starts. The helpers here
// let the checks of a configuration find such mistakes beforehand, and word the errors.

// SplitAdvertise reads HOST or HOST:PORT.
func SplitAdvertise(s string) (host, port string) {
	host, port, err := net.SplitHostPort(s)
	if err == nil {
		return host, port
	}
	if inner := strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"); len(inner) == len(s)-2 {
		return inner, ""
	}
	return s, ""
}

// IsHost reports whether s can be an address, an interface or a name.
func IsHost(s string) bool {
	_, err := netip.ParseAddr(s)
	canBeName := s != "" && !strings.ContainsAny(s, " \t/[]:")
	return err == nil || canBeName
}

// AddressOr returns host if it is an IP address, 127.0.0.1 for "localhost", and other for any other name.
func AddressOr(host, other string) string {
	if host == "localhost" {
		return "127.0.0.1"
	}
	if _, err := netip.ParseAddr(host); err != nil {
		return other
	}
	return host
}

// BracketsHint explains the usual mistake with an IPv6 address.
func BracketsHint(s string) string {
	if strings.Count(s, ":") > 1 {
		return "; an IPv6 address needs brackets: [::1]:7946"
	}
	return ""
}

// IsUsedBy reports whether err says that the port of an address is in use.
func IsUsedBy(err error, address string) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	if !ok || failed.Addr == nil || !errors.Is(err, netio.ErrInUse) {
		return false
	}
	_, port, _ := net.SplitHostPort(failed.Addr.String())
	return strings.HasSuffix(address, ":"+port)
}

// TryListen opens the sockets of gossip and closes them again. It takes the results of Route.Resolve.
func TryListen(bind, advertise string) error {
	host, port := SplitAdvertise(bind)
	_, advertised := SplitAdvertise(advertise)
	isDefault := port == strconv.Itoa(cluster.DefaultPort) && advertised == ""
	if port == "" || isDefault {
		bind = net.JoinHostPort(host, "0") // the node takes another port if the default one is in use
	}
	l, err := net.Listen("tcp", bind)
	if err != nil {
		return err
	}
	defer l.Close()
	u, err := net.ListenPacket("udp", l.Addr().String())
	if err != nil {
		return err
	}
	return u.Close()
}
