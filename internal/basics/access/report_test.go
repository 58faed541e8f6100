package access

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const ownAddress, otherAddress = "192.0.2.1:9746", "192.0.2.7:40000"

// plainRequest is never sent.
func plainRequest(local, remote, secret string) *http.Request {
	r := &http.Request{RemoteAddr: remote, Header: http.Header{"Authorization": {"Bearer " + secret}}}
	return r.WithContext(context.WithValue(context.Background(), http.LocalAddrContextKey, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(local))))
}

func TestPlainHTTPIsForTheOwnAddress(t *testing.T) {
	secret, line := NewToken(shop)
	for _, tt := range []struct {
		local, remote string
		isOwn         bool
	}{
		{ownAddress, "192.0.2.1:40000", true},
		{ownAddress, "[::ffff:192.0.2.1]:40000", true},
		{"127.0.0.2:9746", "127.0.0.1:40000", true},
		{"[fe80::1%eth0]:9746", "[fe80::1%eth0]:40000", true},
		{ownAddress, otherAddress, false},
		{"127.0.0.1:9746", otherAddress, false},
		{ownAddress, "127.0.0.1:40000", false},
		{ownAddress, "pipe", false},
	} {
		for _, plain := range []bool{false, true} {
			g, err := New(Options{TokenFile: newFile(t, line), Plain: plain})
			check(t, err)
			admitted := g.AdmitsPlain(plainRequest(tt.local, tt.remote, secret))
			if names := g.Report(time.Now()).Plain; admitted != (tt.isOwn || plain) || (names == nil) != tt.isOwn {
				t.Errorf("%+v with Plain %v: admitted %v, reported %q", tt, plain, admitted, names)
			}
		}
	}
}

func TestTheReportFollowsTimeUseAndRevocation(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		const day = 24 * time.Hour
		early, late := time.Now().UTC().Add(15*day), time.Now().UTC().Add(16*day)
		old, oldLine := NewToken(shopUntil(early))
		_, nextLine := NewToken(shopUntil(late))
		path := newFile(t, nextLine+"\n"+oldLine)
		g, err := New(Options{TokenFile: path})
		check(t, err)
		want := func(step string, expires time.Time, plain ...string) {
			t.Helper()
			r := Report{Plain: plain}
			if !expires.IsZero() {
				r.Expiring = map[string]time.Time{"shop": expires}
			}
			if got := g.Report(time.Now()); !reflect.DeepEqual(got, r) {
				t.Fatalf("%s: %+v, want %+v", step, got, r)
			}
		}
		g.AdmitsPlain(plainRequest(ownAddress, otherAddress, "unknown"))
		want("15 days ahead", time.Time{})
		browser := plainRequest(ownAddress, otherAddress, "")
		browser.AddCookie(&http.Cookie{Name: "kelpie-session", Value: NewSession(old)})
		g.AdmitsPlain(browser)
		time.Sleep(recentUse)
		want("a cookie in plain", time.Time{}, "shop")
		time.Sleep(3 * day)
		want("both expire soon", early)
		time.Sleep(time.Until(early))
		want("the first has expired, and is not used", late)
		g.AdmitsPlain(plainRequest(ownAddress, otherAddress, old))
		want("it is used", early)
		time.Sleep(recentUse + time.Second)
		want("its use is over", late)
		_, _ = g.ByToken(old)
		want("it is used again", early)
		write(t, path, nextLine)
		want("it is revoked", late)
	})
}

func TestTheReportHasAtMost20Names(t *testing.T) {
	var lines string
	var secrets []string
	for i := range 60 {
		c := shopUntil(time.Now().Add(time.Duration(i+1) * time.Hour))
		c.Name = fmt.Sprint("t", 99-i/2)
		secret, line := NewToken(c)
		secrets, lines = append(secrets, secret), lines+line+"\n"
	}
	g, err := New(Options{TokenFile: newFile(t, lines)})
	check(t, err)
	for _, secret := range secrets {
		g.AdmitsPlain(plainRequest(ownAddress, otherAddress, secret))
	}
	r := g.Report(time.Now())
	if len(r.Plain) != 20 || !slices.IsSorted(r.Plain) || r.Plain[19] != "t89" || len(r.Expiring) != 20 || r.Expiring["t80"].IsZero() || r.Expiring["t99"].IsZero() {
		t.Errorf("%+v", r)
	}
}
