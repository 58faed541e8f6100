// Package weburl checks the URL of a webhook, which is a job that sends an HTTP request. It also brings the URL's
// host into one standard form, because a host can be spelt in several ways, and its secret and its group must be
// the same for all of them. The node that sends webhooks and the code that enqueues or edits them share these
// rules.
package weburl

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/idna"
)

// Parse parses and checks a URL. Its errors omit the URL, which may hold a password.
func Parse(raw string) (*url.URL, error) {
	raw = strings.TrimSpace(raw)
	if raw == "" {
		return nil, errors.New("is missing")
	}
	if scheme, _, _ := strings.Cut(strings.ToLower(raw), ":"); scheme != "http" && scheme != "https" && !strings.Contains(raw, "://") {
		return nil, errors.New("must begin with https:// or http://")
	}
	u, err := url.Parse(raw)
	if err != nil {
		if where, ok := errors.AsType[*url.Error](err); ok {
			err = where.Err
		}
		return nil, fmt.Errorf("cannot be read: %s", Clip(err.Error(), 200))
	}
	switch port := u.Port(); {
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("scheme %q: must be http or https", Clip(u.Scheme, 20))
	case u.User != nil:
		return nil, errors.New("must not contain a user or password; use an Authorization header")
	case u.Hostname() == "":
		return nil, errors.New("has no host")
	case isNumber(u.Hostname()):
		return nil, fmt.Errorf("host %q: an IPv4 address is written as four decimal numbers", Clip(u.Hostname(), 100))
	case port != "":
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return nil, fmt.Errorf("port %q: must be 1 to 65535", Clip(port, 20))
		}
	}
	u.RawQuery = escapeQuery(u.RawQuery)
	return u, nil
}

// escapeQuery escapes bytes that are invalid in a request line. net/url does that only for the path.
func escapeQuery(raw string) string {
	var b strings.Builder
	for _, c := range []byte(raw) {
		if c <= ' ' || c >= 0x7F || strings.IndexByte(`"<>`, c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// isNumber reports whether host is not a normal IP address, but a resolver may still take it for an IPv4 address,
// such as 2130706433 or 0x7f.1. That is so if its last label is a decimal, octal or hexadecimal number.
func isNumber(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return false
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	label := host[strings.LastIndexByte(host, '.')+1:]
	if hex, ok := strings.CutPrefix(label, "0x"); ok {
		return strings.Trim(hex, "0123456789abcdef") == ""
	}
	return label != "" && strings.Trim(label, "0123456789") == ""
}

// DefaultPorts maps each allowed scheme to its default port.
var DefaultPorts = map[string]string{"http": "80", "https": "443"}

// PlainHost returns the standard form of a host, by which a webhook's secret and group are chosen. That form has no
// port, and is the same for all spellings of a name or an address.
func PlainHost(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.Trim(strings.TrimSpace(host), "[]"), ".")
	if addr, err := netip.ParseAddr(host); err == nil {
		return addr.Unmap().String()
	}
	if ascii, err := idna.Lookup.ToASCII(host); err == nil {
		return ascii
	}
	return strings.ToLower(host)
}

// Clip cuts text to at most n bytes, between two characters.
func Clip(text string, n int) string {
	if len(text) <= n {
		return text
	}
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}
