package doctor

import (
	"crypto/x509"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestTheDatesOfACertificate(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, tt := range []struct {
		from, until int // days from now
		want        status
	}{{-60, 30, statusOK}, {-80, 10, statusWarning}, {-3, 3, statusOK}, {-90, -1, statusError}, {1, 90, statusError}, {-1000, 300, statusOK}, {-2000, 300, statusWarning}} {
		c := &x509.Certificate{NotBefore: now.AddDate(0, 0, tt.from), NotAfter: now.AddDate(0, 0, tt.until)}
		if got := judgeDates("cert.pem", "renew it", c, now); got.Status != tt.want {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}

func TestOnlyItsGroupMayReadATokenFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	group := int(info.Sys().(*syscall.Stat_t).Gid)
	for gid, want := range map[int]bool{group: true, group + 1: false} {
		if got := mayRead(info, &user.User{Uid: strconv.Itoa(os.Getuid() + 1), Gid: strconv.Itoa(gid)}); got != want {
			t.Errorf("group %d of a file of group %d: %v", gid, group, got)
		}
	}
}

// newSecureDoctor examines a node with a token and with the certificate of "kelpie machines".
func newSecureDoctor(t *testing.T) *doctor {
	d := &doctor{root: t.TempDir()}
	c := &d.Config
	c.HTTP, c.HTTPTokens = "192.0.2.1:9746", d.root+"/etc/kelpie/tokens"
	c.HTTPCert, c.HTTPKey = d.root+nodeCertificate, d.root+nodeCertificate
	_, line := access.NewToken(access.Caller{Name: "shop", Roles: access.Roles, Queues: []string{"*"}})
	writeFile(t, c.HTTPTokens, line)
	writeFile(t, c.HTTPCert, testkit.Must(certs.Issue(testkit.Must(certs.NewAuthority("test")), "192.0.2.1")))
	return d
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	testkit.Check(t, os.WriteFile(path, []byte(text), 0o640))
}

// wantAdvice checks all that is not ok.
func wantAdvice(t *testing.T, d *doctor, parts ...string) {
	t.Helper()
	all := slices.Concat(d.checkAPI(t.Context()), d.checkCertificate(t.Context()), d.checkRedisCertificate(t.Context()))
	all = slices.DeleteFunc(all, func(f finding) bool { return f.Status == statusOK })
	if !slices.EqualFunc(all, parts, func(f finding, part string) bool { return strings.Contains(f.Advice, part) }) {
		t.Errorf("%+v, want the advice %q", all, parts)
	}
}

func TestTheAdviceForPlainHTTP(t *testing.T) {
	t.Parallel()
	for onMachines, want := range map[bool]struct{ begin, finish string }{
		false: {"with http_plain until all applications use https", "turn http_plain off"},
		true:  {`"kelpie machines apply --tls"`, `"kelpie machines apply --tls --finish"`},
	} {
		d := newSecureDoctor(t)
		if onMachines {
			testkit.Check(t, os.Mkdir(d.root+machinesFolder, 0o755))
		}
		wantAdvice(t, d)
		d.Config.HTTPPlain = true
		wantAdvice(t, d, want.finish)
		d.Config.HTTPCert, d.Config.HTTPKey = "", ""
		wantAdvice(t, d, want.begin)
	}
}

func TestTheCertificatesOfThreeMachinesAreRotatedAYearAhead(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		d := newSecureDoctor(t)
		ofLastRelease := testkit.EndingAt(testkit.Must(certs.NewAuthority("test")), time.Now().AddDate(10, 0, 0))
		pem := testkit.Must(certs.Issue(ofLastRelease, "192.0.2.1"))
		writeFile(t, d.Config.HTTPCert, pem)
		writeFile(t, d.root+redisCertificate, pem)
		time.Sleep(time.Until(time.Now().AddDate(8, 11, 0)))
		wantAdvice(t, d)
		time.Sleep(time.Until(time.Now().AddDate(0, 2, 0)))
		wantAdvice(t, d, adviceRotate, adviceRotate)
		d.Config.HTTPCert = d.root + "/own.pem"
		writeFile(t, d.Config.HTTPCert, pem)
		writeFile(t, d.root+redisCertificate, "damaged")
		wantAdvice(t, d, "renew it", "kelpie machines apply")
	})
}
