package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// gateway is a node with workers off and a token, and a client that trusts its certificate.
type gateway struct {
	*nodeProcess
	dir     string // has cert.pem, key.pem, tokens and kelpie.yaml
	address string // of the node
	url     string // of the node, or of its proxy
	token   string
	client  *http.Client
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startGateway starts the node with further settings.
func startGateway(t *testing.T, settings string) *gateway {
	t.Helper()
	g := &gateway{dir: t.TempDir()}
	sample := httptest.NewTLSServer(nil) // only for its certificate
	sample.Close()
	key, err := x509.MarshalPKCS8PrivateKey(sample.TLS.Certificates[0].PrivateKey)
	noError(t, err)
	noError(t, os.WriteFile(g.dir+"/key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	noError(t, os.WriteFile(g.dir+"/cert.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sample.Certificate().Raw}), 0o600))
	roots := x509.NewCertPool()
	roots.AddCert(sample.Certificate())
	g.client = &http.Client{Timeout: 5 * time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "example.com"}}}
	t.Cleanup(g.client.CloseIdleConnections)

	g.token = withoutRedis(t, "token", "new", "--name", "all", "--role", "enqueue,read,work", "--queue", "*", "--file", g.dir+"/tokens")
	file := g.write(t, "kelpie.yaml", "name: gate\nworkers: off\nhttp: 127.0.0.1:0\nhttp_tokens: $DIR/tokens\n"+settings)
	g.nodeProcess = startNode(t, "--config", file)
	g.kelpie(t, "nodes", "gate", "--wait-for", "1") // as rolling-restart does
	var line struct{ Message, Address string }
	for line.Message != "http listens" && g.log.Scan() {
		noError(t, json.Unmarshal(g.log.Bytes(), &line))
	}
	g.address, g.url = line.Address, "https://"+line.Address
	return g
}

func withoutRedis(t *testing.T, args ...string) string {
	t.Helper()
	return strings.TrimSpace(new(nodeProcess).kelpie(t, args...))
}

// write writes a file, with the gateway's folder in place of $DIR.
func (g *gateway) write(t *testing.T, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(g.dir, name)
	noError(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "$DIR", g.dir)), 0o600))
	return path
}

func (g *gateway) send(ctx context.Context, method, path, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, g.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Host = "localhost" // so that only the headers of a proxy close --http-open
	r.Header.Set("Authorization", "Bearer "+g.token)
	r.Header.Set("Content-Type", "application/json")
	if path == "/v1/jobs" {
		r.Header.Set("Content-Type", "application/jsonl")
		r.ContentLength = -1 // as from a pipe
	}
	return g.client.Do(r)
}

// want reads the answer until a line contains part.
func (g *gateway) want(t *testing.T, method, path, body string, status int, part string) {
	t.Helper()
	answer, err := g.send(t.Context(), method, path, body)
	noError(t, err)
	defer answer.Body.Close()
	last, lines := "", bufio.NewScanner(answer.Body)
	for !strings.Contains(last, part) && lines.Scan() {
		last = lines.Text()
	}
	if answer.StatusCode != status || !strings.Contains(last, part) {
		t.Errorf("%s %s: %s %q (%v), want %d %q", method, path, answer.Status, last, lines.Err(), status, part)
	}
}

func becomesTrue(f func() bool) bool {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if f() {
			return true
		}
	}
	return false
}

func (g *gateway) awaitPolls(t *testing.T, n int) {
	t.Helper()
	if !becomesTrue(func() bool {
		answer, err := g.client.Get("http://" + g.address + "/metrics")
		noError(t, err)
		defer answer.Body.Close()
		text, _ := io.ReadAll(answer.Body)
		return strings.Contains(string(text), fmt.Sprintf("\nkelpie_pull_polls %d\n", n))
	}) {
		t.Fatalf("the node never had %d open polls", n)
	}
}

func TestAGatewayWithTLS(t *testing.T) {
	t.Parallel()
	g := startGateway(t, "http_cert: $DIR/cert.pem\nhttp_key: $DIR/key.pem\n")
	g.want(t, "POST", "/v1/queues/mail/jobs", `{"kind":"a"}`, 201, `"id"`)
	for _, config := range []string{g.dir + "/kelpie.yaml", "off"} {
		if exec.Command("kelpie", "health", "--live", "--http", g.address, "--config", config).Run() != nil {
			t.Errorf("kelpie health --config %s fails", config)
		}
	}
	g.write(t, "kelpie.yaml", "workers: 5\n")
	g.signal(t, syscall.SIGHUP, `"level":"warn","settings"`)
	if line := g.log.Text(); !strings.Contains(line, `"workers"`) || !strings.Contains(line, "need a restart") {
		t.Errorf("a reload that turns the workers on logs %s", line)
	}
}

// proxyCommand runs an example of deploy/proxy with the addresses and the certificate of the test.
func (g *gateway) proxyCommand(t *testing.T, program, address string) process.Command {
	t.Helper()
	example := func(name string, changes ...string) string {
		text, err := os.ReadFile("../../deploy/proxy/" + name)
		noError(t, err)
		changes = append(changes, "10.0.0.1:9746", g.address, "server 10.0.0.2:9746;", "", "server 10.0.0.3:9746;", "", " 10.0.0.2:9746 10.0.0.3:9746", "")
		changed := strings.NewReplacer(changes...).Replace(string(text))
		if strings.Contains(changed, "10.0.0.") {
			t.Fatalf("the test cannot replace the addresses in %s", name)
		}
		return changed
	}
	c := process.Command{Name: program, Program: program, Env: []string{"XDG_CONFIG_HOME=" + g.dir, "XDG_DATA_HOME=" + g.dir}}
	if program == "caddy" {
		host, port, _ := net.SplitHostPort(address)
		site := example("Caddyfile", "kelpie.example.com {", "https://:"+port+" {\nbind "+host+"\ntls $DIR/cert.pem $DIR/key.pem")
		c.Args = []string{"run", "--config", g.write(t, "Caddyfile", "{\nadmin off\nauto_https off\nocsp_stapling off\n}\n"+site)}
		return c
	}
	site := example("nginx.conf", "listen 443", "listen "+address, "/etc/ssl/certs/kelpie.pem", "$DIR/cert.pem", "/etc/ssl/private/kelpie.key", "$DIR/key.pem")
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		site += module + "_temp_path $DIR/" + module + ";\n"
	}
	c.Args = []string{"-c", g.write(t, "nginx.conf", "daemon off; master_process off; error_log stderr; pid $DIR/pid; events {}\nhttp {\naccess_log off;\n"+site+"}")}
	return c
}

// startProxy puts a proxy before the node. It listens on a loopback address of this process,
// where no other test takes its port.
func (g *gateway) startProxy(t *testing.T, program string) {
	t.Helper()
	pid := os.Getpid()
	free, err := net.Listen("tcp", fmt.Sprintf("127.%d.%d.%d:0", 129+pid>>16&0x3f, pid>>8&0xff, pid&0xff))
	noError(t, err)
	noError(t, free.Close())
	group, err := process.Open(process.Options{Name: "kelpie-proxy"})
	noError(t, err)
	t.Cleanup(func() { noError(t, group.Close()) })
	_, err = group.Start(g.proxyCommand(t, program, free.Addr().String()))
	noError(t, err)
	g.url = "https://" + free.Addr().String()
	if !becomesTrue(func() bool {
		answer, err := g.send(t.Context(), "GET", "/v1/ready", "")
		return err == nil && answer.Body.Close() == nil
	}) {
		t.Fatalf("%s does not answer: %s", program, group.LogTails())
	}
}

func TestTheProxyExamples(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"nginx", "caddy"} {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil || runtime.GOOS != "linux" {
				t.Skipf("needs Linux and %s", program)
			}
			g := startGateway(t, "http_open: true\n")
			g.startProxy(t, program)
			g.want(t, "GET", "/metrics", "", 404, "")
			g.want(t, "POST", "/v1/queues/mail/jobs", `{"kind":"a","id":"order/7"}`, 201, "order/7")
			g.want(t, "GET", "/v1/queues/mail/jobs/order%2F7", "", 200, "waiting")
			g.want(t, "GET", "/v1/events?what=counts", "", 200, "mail")

			jobs := 30_000 // the node stores the first ones while the proxy still sends
			if testing.Short() {
				jobs = 1200
			}
			line := `{"queue":"bulk","kind":"a","payload":"` + strings.Repeat("x", 1000) + "\"}\n"
			g.want(t, "POST", "/v1/jobs", strings.Repeat(line, jobs), 200, fmt.Sprintf(`"stored":%d,`, jobs))
			if !testing.Short() {
				g.want(t, "POST", "/v1/jobs", strings.Repeat(`{"kind":"a"}`+"\n", 200_000), 200, "too many jobs for one request through a proxy")
			}

			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			left := make(chan error, 1)
			go func() {
				_, err := g.send(ctx, "POST", "/v1/lease", `{"queues":["idle"],"wait":"1m"}`)
				left <- err
			}()
			g.awaitPolls(t, 1)
			leave()
			<-left
			g.awaitPolls(t, 0) // the poll of a dead worker must lease nothing

			g.token = ""
			g.want(t, "GET", "/v1/queues", "", 401, "token")
		})
	}
}
