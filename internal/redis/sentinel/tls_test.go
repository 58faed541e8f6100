package sentinel_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// site is a real master with a password, and one Sentinel. Both can change to TLS on their ports.
type site struct {
	t         *testing.T
	program   string
	authority string
	pem       string // the file with the certificate and the key of both
	master    *redistest.Server
	addr      string // of the Sentinel
	sentinel  *process.Child
}

func newSite(t *testing.T) *site {
	t.Parallel()
	s := &site{t: t, authority: testkit.Must(certs.NewAuthority("test")), pem: filepath.Join(t.TempDir(), "pem")}
	if s.program, _ = redisserver.Find(t.Context()); s.program == "" {
		t.Skip("no redis-server is on the PATH")
	}
	testkit.Check(t, os.WriteFile(s.pem, []byte(testkit.Must(certs.Issue(s.authority, "127.0.0.1"))), 0o600))
	s.master = redistest.Dedicated(t, redistest.WithArgs("requirepass", "secret"))
	if len(s.master.Client(t).ConfigGet(t.Context(), "tls-port").Val()) == 0 {
		testkit.NotApplicable(t, "this Redis was built without TLS")
	}
	s.addr = "127.0.0.1:" + strconv.Itoa(testkit.Must(redisserver.FreePort("127.0.0.1")))
	return s
}

// startSentinel replaces the Sentinel, which cannot change to TLS while it runs.
func (s *site) startSentinel(useTLS bool) {
	if s.sentinel != nil {
		s.sentinel.Kill()
	}
	_, port, _ := net.SplitHostPort(s.addr)
	text := "port " + port
	if useTLS {
		text = fmt.Sprintf("port 0\ntls-port %s\ntls-cert-file %q\ntls-key-file %[2]q\ntls-auth-clients no", port, s.pem)
	}
	text += "\nbind 127.0.0.1\nsentinel monitor m " + strings.Replace(s.master.Addr(), ":", " ", 1) + " 2\n"
	config := filepath.Join(s.t.TempDir(), "sentinel.conf")
	testkit.Check(s.t, os.WriteFile(config, []byte(text), 0o600))
	g := testkit.Must(process.Open(process.Options{Name: "kelpie-sentinels"}))
	s.t.Cleanup(func() { testkit.Check(s.t, g.Close()) })
	s.sentinel = testkit.Must(g.Start(process.Command{Name: "sentinel", Program: s.program, Args: []string{config, "--sentinel"}}))
	testkit.Eventually(s.t, "the Sentinel listens", func() bool {
		conn, err := net.Dial("tcp", s.addr)
		return err == nil && conn.Close() == nil
	})
}

// flipMaster changes the master to TLS, and closes the connections of its clients.
func (s *site) flipMaster() {
	_, port, _ := net.SplitHostPort(s.master.Addr())
	admin, ctx := s.master.Client(s.t), s.t.Context()
	testkit.Check(s.t, admin.Do(ctx, "config", "set", "port", 0, "tls-port", port,
		"tls-cert-file", s.pem, "tls-key-file", s.pem, "tls-auth-clients", "no").Err())
	testkit.Check(s.t, admin.ClientKillByFilter(ctx, "type", "normal").Err())
}

func (s *site) url(query string) string { return "rediss+sentinel://:secret@" + s.addr + "/m?" + query }

// ping uses a new client.
func ping(ctx context.Context, url string) error {
	rdb := testkit.Must(queue.Connect(url))
	defer rdb.Close()
	return rdb.Ping(ctx).Err()
}

func TestAMovingClientConnectsBeforeDuringAndAfterTheChangeToTLS(t *testing.T) {
	s := newSite(t)
	s.startSentinel(false)
	ca := "ca=" + certs.Inline(s.authority)
	if ping(t.Context(), s.url(ca+"&dial_timeout=200ms")) == nil {
		t.Error("without moving, a client has used a plain port")
	}
	rdb := testkit.Must(queue.Connect(s.url(ca + "&moving=tls")))
	defer rdb.Close()
	for _, step := range []struct {
		name   string
		change func()
	}{
		{"both are plain", func() {}},
		{"the master has TLS", s.flipMaster},
		{"both have TLS", func() { s.startSentinel(true) }},
	} {
		step.change()
		testkit.Eventually(t, "a reply while "+step.name, func() bool { return rdb.Ping(t.Context()).Err() == nil })
		if r := sentinel.HandleOf(rdb).Inspect(t.Context(), "kelpie"); len(r.Instances) != 2 || r.Instances[0].Trouble+r.Instances[1].Trouble != "" {
			t.Errorf("while %s: %+v", step.name, r.Instances)
		}
	}
	testkit.Check(t, ping(t.Context(), s.url(ca)))
}

func TestASilentPortFailsTheDialOfAMovingClient(t *testing.T) {
	s := newSite(t)
	s.startSentinel(false)
	s.master.Pause()
	if err := ping(t.Context(), s.url("moving=tls&dial_timeout=300ms")); !errors.As(err, new(*net.OpError)) {
		t.Errorf("%v, want an error of the dial", err)
	}
}

func TestAWrongAuthorityAndAMissingTLSAreNamed(t *testing.T) {
	_, _ = x509.SystemCertPool() // on a busy machine, reading it would use up the time of a dial
	s := newSite(t)
	other := "ca=" + certs.Inline(testkit.Must(certs.NewAuthority("other")))
	wantRefusal := func(url, who string) {
		t.Helper()
		err := ping(t.Context(), url)
		if !errors.As(err, new(x509.UnknownAuthorityError)) || !strings.Contains(err.Error(), "take the current address: "+who) {
			t.Errorf("%v, want a wrong authority of %q", err, who)
		}
		t.Log(err)
	}
	s.flipMaster()
	wantRefusal("rediss://"+s.master.Addr()+"?"+other, "")
	wantRefusal("rediss://"+s.master.Addr(), "")
	s.startSentinel(false)
	wantRefusal(s.url(other+"&moving=tls"), "the master")
	s.startSentinel(true)
	wantRefusal(s.url(other), "Sentinel")
	wantRefusal(s.url(""), "Sentinel")

	rdb := testkit.Must(queue.Connect(s.url(other)))
	defer rdb.Close()
	if r := sentinel.HandleOf(rdb).Inspect(t.Context(), "kelpie"); !strings.Contains(r.Instances[0].Trouble, "not from an authority in ca") {
		t.Errorf("the inspection says %+v", r.Instances)
	}
	c := testkit.Must(queue.New(rdb, queue.Options{}))
	defer c.Close()
	if _, err := c.Job(t.Context(), "default", "j1"); !errors.Is(err, queue.ErrUnreachable) || queue.IsUnknown(err) {
		t.Errorf("%v, want ErrUnreachable", err)
	}
	if err := ping(t.Context(), "redis+sentinel://"+s.addr+"/m"); err == nil || !strings.Contains(err.Error(), "must begin with rediss+sentinel://") {
		t.Errorf("without TLS: %v", err)
	}
}

func TestARenewedFileOfAuthoritiesIsReadAgain(t *testing.T) {
	s := newSite(t)
	s.flipMaster()
	s.startSentinel(true)
	file, old := filepath.Join(t.TempDir(), "ca.pem"), testkit.Must(certs.NewAuthority("old"))
	testkit.Check(t, os.WriteFile(file, []byte(certs.Public(old)), 0o600))
	rdb := testkit.Must(queue.Connect(s.url("ca=" + file)))
	defer rdb.Close()
	if err := rdb.Ping(t.Context()).Err(); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("%v, want a wrong authority", err)
	}
	testkit.Check(t, os.WriteFile(file, []byte(certs.Public(old+s.authority)), 0o600))
	testkit.Eventually(t, "a reply", func() bool { return rdb.Ping(t.Context()).Err() == nil })
}
