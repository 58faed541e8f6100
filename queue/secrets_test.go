package queue

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/internal/testkit/patient"
)

// authority makes certificates, as files in a folder.
type authority struct {
	t    *testing.T
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	next int64
}

func newAuthority(t *testing.T, name string) *authority {
	a := &authority{t: t, dir: t.TempDir(), next: 1}
	a.cert, a.key = a.sign(&x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign}, "ca")
	return a
}

// issue writes NAME.crt and NAME.key.
func (a *authority) issue(file, host string) {
	a.sign(&x509.Certificate{DNSNames: []string{host}}, file)
}

func (a *authority) file(name string) string { return filepath.Join(a.dir, name) }

func (a *authority) sign(c *x509.Certificate, file string) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.t.Helper()
	c.SerialNumber, c.NotBefore, c.NotAfter = big.NewInt(a.next), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	a.next++
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	var der, private []byte
	if err == nil {
		der, err = x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	}
	if err == nil {
		private, err = x509.MarshalECPrivateKey(key)
	}
	if err == nil {
		c, err = x509.ParseCertificate(der)
	}
	for name, block := range map[string]*pem.Block{".crt": {Type: "CERTIFICATE", Bytes: der}, ".key": {Type: "EC PRIVATE KEY", Bytes: private}} {
		err = errors.Join(err, os.WriteFile(a.file(file+name), pem.EncodeToMemory(block), 0o600))
	}
	if err != nil {
		a.t.Fatal(err)
	}
	return c, key
}

// front passes connections on to a Redis, as a TLS proxy beside it does; so no
// Redis must have been built with TLS.
type front struct {
	net.Listener
	mu    sync.Mutex
	shown []string // names of the clients' certificates
}

func newFront(t *testing.T, l net.Listener, target string) *front {
	t.Helper()
	f := &front{Listener: l}
	patient.MarkDuring(t, l.Addr().String())
	var pumps sync.WaitGroup
	ctx, end := context.WithCancel(context.Background())
	pumps.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			pumps.Go(func() { f.serve(ctx, in, target) })
		}
	})
	t.Cleanup(func() { end(); _ = l.Close(); pumps.Wait() })
	return f
}

func (f *front) serve(ctx context.Context, in net.Conn, target string) {
	defer in.Close()
	stop := context.AfterFunc(ctx, func() { _ = in.Close() })
	defer stop()
	if secure, ok := in.(*tls.Conn); ok {
		if secure.Handshake() != nil {
			return
		}
		for _, c := range secure.ConnectionState().PeerCertificates {
			f.mu.Lock()
			f.shown = append(f.shown, c.DNSNames...)
			f.mu.Unlock()
		}
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer out.Close()
	go func() { _, _ = io.Copy(out, in); _ = out.Close() }() // ends with in, which the end of the other way closes
	_, _ = io.Copy(in, out)
}

func (f *front) last() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.shown) == 0 {
		return ""
	}
	return f.shown[len(f.shown)-1]
}

// secureFront is a TLS proxy for the host name redis.test that wants a client's
// certificate of the authority.
func secureFront(t *testing.T, a *authority) *front {
	t.Helper()
	a.issue("server", "redis.test")
	pair, err := tls.LoadX509KeyPair(a.file("server.crt"), a.file("server.key"))
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AddCert(a.cert)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: trusted})
	if err != nil {
		t.Fatal(err)
	}
	return newFront(t, l, redistest.Shared(t).Addr())
}

// connectTo returns a connection, and an enqueue over it.
func connectTo(t *testing.T, address string) (*redis.Client, func() error) {
	t.Helper()
	rdb, err := Connect(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = rdb.Close() })
	c, err := New(rdb, Options{Prefix: redistest.Prefix(t), Patience: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	*field[bool](c.sender, "direct") = false // a direct try that times out on a busy machine would close the connection
	return rdb, func() error { _, err := c.Enqueue(t.Context(), Request{Kind: "k"}); return err }
}

func TestTLSWithClientCertificates(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, "ours")
	f := secureFront(t, a)
	a.issue("client", "client-one")
	other := newAuthority(t, "another")
	other.issue("client", "stranger")
	ca, mine, named := "ca="+a.file("ca.crt"), "cert="+a.file("client.crt")+"&key="+a.file("client.key"), "server_name=redis.test"
	for name, tt := range map[string]struct{ query, want string }{
		"all is right":                        {ca + "&" + mine + "&" + named, ""},
		"the server's authority is not known": {mine + "&" + named, "certificate signed by unknown authority"},
		"another name is in the certificate":  {ca + "&" + mine, "127.0.0.1"},
		"no certificate is shown":             {ca + "&" + named, "certificate required"},
		"a stranger's certificate is shown":   {ca + "&" + named + "&cert=" + other.file("client.crt") + "&key=" + other.file("client.key"), "tls: "},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, enqueue := connectTo(t, "rediss://"+f.Addr().String()+"?"+tt.query)
			switch err := enqueue(); {
			case tt.want == "" && err != nil:
				t.Error(err)
			case tt.want != "" && (!errors.Is(err, ErrUnreachable) || IsUnknown(err) || !strings.Contains(err.Error(), tt.want)):
				t.Errorf("%v, want a connection that was not made, and %q", err, tt.want)
			}
		})
	}
}

// A certificate is changed on the disk: the next connection shows the new one.
func TestAClientCertificateIsReadForEachConnection(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, "ours")
	f := secureFront(t, a)
	a.issue("client", "client-one")
	rdb, enqueue := connectTo(t, "rediss://"+f.Addr().String()+"?server_name=redis.test&ca="+a.file("ca.crt")+"&cert="+a.file("client.crt")+"&key="+a.file("client.key"))
	if err := enqueue(); err != nil || f.last() != "client-one" {
		t.Fatalf("%v, shown %q", err, f.last())
	}
	a.issue("client", "client-two")
	conn := rdb.Conn() // so the pool makes another one
	defer conn.Close()
	if err := conn.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if err := enqueue(); err != nil || f.last() != "client-two" {
		t.Errorf("%v, shown %q, want the new certificate", err, f.last())
	}
}

func TestAUnixSocket(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "r.sock")
	if len(path) > 100 {
		path = filepath.Join(os.TempDir(), "kelpie-"+redistest.Prefix(t)[:12]+".sock") // the kernel takes 107 bytes
	}
	_, enqueue := connectTo(t, "unix://"+path)
	if err := enqueue(); !errors.Is(err, ErrUnreachable) || IsUnknown(err) {
		t.Errorf("without a socket: %v", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	newFront(t, l, redistest.Shared(t).Addr())
	if err := enqueue(); err != nil {
		t.Error(err)
	}
}

// A password is changed at the server and in the file, in whatever order: what
// is connected works on, and what connects anew takes the new one.
// Case C129.
func TestAPasswordInAFileIsChangedAtRunTime(t *testing.T) {
	t.Parallel() // on redis-server only: see lacks["config"]
	server := redistest.Dedicated(t, redistest.WithArgs("requirepass", "old"))
	file := filepath.Join(t.TempDir(), "password")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old\n")
	rdb, enqueue := connectTo(t, "redis://"+server.Addr()+"?password_file="+file)
	if err := enqueue(); err != nil {
		t.Fatal(err)
	}
	server.Config("requirepass", "new")
	if err := enqueue(); err != nil {
		t.Errorf("over a connection from before: %v", err)
	}
	_ = rdb.Do(t.Context(), "client", "kill", "type", "normal", "skipme", "no").Err() // it may be the connection that asks
	_ = rdb.Ping(t.Context()).Err()                                                   // whatever breaks with it
	if err := enqueue(); !errors.Is(err, ErrRefused) || IsUnknown(err) {
		t.Errorf("with the old password: %v, want it refused", err)
	}
	write("new")
	if err := enqueue(); err != nil {
		t.Errorf("with the new password: %v", err)
	}
}

func TestAnAddressThatNamesFilesIsChecked(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, "ours")
	a.issue("c", "c")
	empty := a.file("empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]string{
		"redis://h?ca=/x":                                    "for rediss:// addresses only",
		"redis://h?cert=/x&key=/y":                           "for rediss:// addresses only",
		"rediss://h?cert=/x":                                 "cert and key belong together",
		"rediss://h?ca=":                                     "ca is empty",
		"rediss://h?ca=/does/not/exist":                      "no such file",
		"rediss://h?ca=" + empty:                             "has no whole certificate in PEM",
		"rediss://h?cert=" + empty + "&key=" + empty:         "cert and key of the Redis address",
		"redis://h?password_file=/does/not/exist":            "no such file",
		"redis://h?password_file=" + empty:                   "is empty",
		"redis://u:p@h?password_file=" + a.file("c.key"):     "has a password already",
		"redis://h?pasword_file=/x":                          "no such parameter: pasword_file",
		"rediss+sentinel://h:1/m?ca=/does/not/exist":         "no such file",
		"redis+sentinel://h:1/m?server_name=x":               "for rediss:// addresses only",
		"redis+sentinel://h:1/m?password_file=/not/there/at": "no such file",
	} {
		_, err := Connect(address)
		if !errors.Is(err, ErrBadInput) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", address, err, want)
		}
	}
	if err := redisurl.CheckURL("rediss://h?ca=/does/not/exist"); err != nil {
		t.Errorf("the check of an address read its files: %v", err)
	}
	o, err := redisurl.ParseURL("rediss://h?skip_verify=false&db=3&ca=" + a.file("ca.crt"))
	if err != nil || o.TLSConfig.InsecureSkipVerify || o.DB != 3 || o.ConnMaxIdleTime != 30*time.Second {
		t.Errorf("%+v, %v", o, err)
	}
}

func TestACertificateMayHaveAByteOrderMark(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, "ours")
	a.issue("client", "client")
	for _, name := range []string{"ca.crt", "client.crt", "client.key"} {
		pem, err := os.ReadFile(a.file(name))
		if err == nil {
			err = os.WriteFile(a.file(name), append([]byte("\ufeff"), pem...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := redisurl.ParseURL("rediss://h?ca=" + a.file("ca.crt") + "&cert=" + a.file("client.crt") + "&key=" + a.file("client.key")); err != nil {
		t.Error(err)
	}
}
