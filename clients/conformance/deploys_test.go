package conformance

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func (s *site) writeFile(name, text string) (path string) {
	path = filepath.Join(s.group.Dir(), name)
	s.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// serverLines returns a line of a proxy's configuration for each node. The format gets name and address.
func (s *site) serverLines(format string) (text string) {
	for i := range nodes {
		text += fmt.Sprintf(format+"\n", nodeName(i), *s.cluster.nodes[i].address.Load())
	}
	return text
}

// nginx returns the arguments that run the shipped file, and the settings of a worker behind it.
func nginx(s *site, address *net.TCPAddr) (args []string, settings object) {
	ca, certificate := s.newCA(address.IP)
	key, err := x509.MarshalPKCS8PrivateKey(certificate.PrivateKey)
	s.check(err)
	shipped, err := os.ReadFile("../../deploy/proxy/nginx.conf")
	s.check(err)
	config := strings.NewReplacer(
		"listen 443", fmt.Sprint("listen ", address),
		"server 10.0.0.1:9746;", s.serverLines("server %[2]s; # %[1]s"),
		"server 10.0.0.2:9746;", "", "server 10.0.0.3:9746;", "",
		"/etc/ssl/certs/kelpie.pem", s.writeFile("cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Certificate[0]}))),
		"/etc/ssl/private/kelpie.key", s.writeFile("key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))),
	).Replace(string(shipped))
	if strings.Contains(config, ":9746") || !strings.Contains(config, address.String()) {
		s.Fatal("the test cannot replace the addresses in nginx.conf")
	}
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += fmt.Sprintf("%s_temp_path %s/%[1]s;\n", module, s.group.Dir())
	}
	config = fmt.Sprintf("daemon off; master_process off; error_log stderr; pid %s/pid; events {}\nhttp {\naccess_log off;\n%s}", s.group.Dir(), config)
	return []string{"-c", s.writeFile("nginx.conf", config)}, object{"api": fmt.Sprint("https://", address), "ca": ca}
}

// haproxy has Debian's defaults. With them it does not pass on a closed connection.
func haproxy(s *site, address *net.TCPAddr) (args []string, settings object) {
	config := fmt.Sprintf("global\nmaxconn 200\ndefaults\nmode http\ntimeout connect 5s\ntimeout client 50s\ntimeout server 50s\nlisten kelpie\nbind %s\n%s",
		address, s.serverLines("server %s %s"))
	return []string{"-db", "-f", s.writeFile("haproxy.cfg", config)}, object{"api": fmt.Sprint("http://", address)}
}

// startProxy starts a program before the nodes, and returns the settings of a worker behind it. It
// listens on a loopback address of this process, where no other test takes its port.
func (s *site) startProxy(program string, configure func(*site, *net.TCPAddr) ([]string, object)) object {
	pid := os.Getpid()
	free, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IP{127, byte(129 + pid>>16&0x3f), byte(pid >> 8), byte(pid)}})
	s.check(err)
	s.check(free.Close())
	args, settings := configure(s, free.Addr().(*net.TCPAddr))
	child, err := s.group.Start(process.Command{Name: program, Program: program, Args: args})
	s.check(err)
	s.eventually("the start of "+program, func() bool {
		if child.HasEnded() {
			s.Fatalf("%s has ended: %s", program, child.LogTail(5))
		}
		c, err := net.Dial("tcp", free.Addr().String())
		return err == nil && c.Close() == nil
	})
	return settings
}

// deploy starts and stops so many workers, one after the other, with the times of their package.
// Two of three stop in the middle of a burst of jobs, and the third with an open poll. Jobs follow
// each exit, for a poll that is still open at the node.
func (s *site) deploy(stops int, behind object) {
	var ids []string
	var workers []*driver
	start := func() *driver {
		workers = append(workers, s.startDriver("worker", object{"concurrency": 8, "processes": 1}, behind))
		return workers[len(workers)-1]
	}
	for i := range stops {
		w := start()
		burst := s.enqueueAll(40, "sleep", object{"ms": 20}, oneAttempt)
		if i%3 == 0 {
			s.wantUnharmed(burst, w)
		} else {
			w.await("start", burst[i%len(burst)/2])
		}
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		ids = append(append(ids, burst...), s.enqueueAll(5, "sleep", nil, oneAttempt)...)
	}
	start()
	s.wantUnharmed(ids, workers...)
	s.Logf("%d stops, and %d jobs ran once each", stops, len(ids))
}

func TestDeploysBehindAProxyKillNoJob(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	stops := 17 // for each of three languages
	if os.Getenv("KELPIE_TEST_LONG") != "" {
		stops = 50
	}
	for program, configure := range map[string]func(*site, *net.TCPAddr) ([]string, object){"nginx": nginx, "haproxy": haproxy} {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil || runtime.GOOS != "linux" {
				t.Skipf("needs Linux and %s: run .ci/run conformance", program)
			}
			t.Parallel()
			first := installed()[0]
			behind := newSite(t, sharedCluster(t), first).startProxy(program, configure)
			runEach(t, languages, sharedCluster, func(s *site) { s.deploy(stops, behind) })
		})
	}
}
