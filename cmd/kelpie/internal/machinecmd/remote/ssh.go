package remote

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// One command of "kelpie machines" makes many calls to each host, and each call starts ssh anew. A login for every
// call would be slow, and might ask for a password each time. So the calls to a host share one connection
// (ControlMaster). The code here builds the command line of ssh for that, and also turns off options in the
// operator's SSH configuration that would disturb a script.

// SSH is the command that reaches hosts: OpenSSH, or any wrapper that takes a host and a command line. Options are
// added only for OpenSSH, because a wrapper may not understand them.
type SSH struct {
	words     []string
	isOpenSSH bool

	mu       sync.Mutex
	folder   string                    // holds the sockets of shared connections; "" until one is needed
	shared   map[string][]string       // by host, the options that share its connection
	timeouts map[string]connectTimeout // by host
}

// forScripts turns off options that an SSH configuration may set for interactive use, as scp does too.
// ServerAliveInterval makes ssh notice a host that stops answering.
var forScripts = []string{
	"RequestTTY=no", "RemoteCommand=none", "PermitLocalCommand=no", "ClearAllForwardings=yes", "ForwardX11=no",
	"ServerAliveInterval=15",
}

// NewSSH returns an SSH for a command line such as "ssh -F FILE", split into words. The caller must call Close.
func NewSSH(words []string) *SSH {
	s := &SSH{words: words, shared: map[string][]string{}, timeouts: map[string]connectTimeout{}}
	if filepath.Base(words[0]) == "ssh" {
		version, _ := askLocally(words[0], "-V")
		s.isOpenSSH = bytes.Contains(version, []byte("OpenSSH"))
	}
	return s
}

// askLocally runs ssh with arguments that need no login, such as -V, and returns its output.
func askLocally(words ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.WaitDelay = time.Second
	return cmd.CombinedOutput()
}

// to returns the command and the options that reach a host. The caller appends the name of the host.
func (s *SSH) to(host string) []string {
	if !s.isOpenSSH {
		return s.words
	}
	return s.with(slices.Concat(forScripts, s.timeoutOf(host).options(), s.sharing(host)))
}

// attributes returns the process attributes for ssh. If this program runs under nohup, they detach OpenSSH from the
// terminal. That is needed because on a shared connection, ssh ends at SIGHUP even if it was started with that
// signal ignored.
func (s *SSH) attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: s.isOpenSSH && signal.Ignored(syscall.SIGHUP)}
}

// with returns the operator's command with the options added. It leaves out an option that this command sets
// itself.
func (s *SSH) with(options []string) []string {
	words, own := []string{s.words[0]}, strings.ToLower(strings.Join(s.words[1:], " "))
	for _, option := range options {
		if name, _, _ := strings.Cut(option, "="); !strings.Contains(own, strings.ToLower(name)) {
			words = append(words, "-o", option)
		}
	}
	return append(words, s.words[1:]...)
}

// sharing returns the options that let all calls to a host share one connection. It returns none if the operator
// has a shared connection to the host open already, because ssh then uses that connection.
func (s *SSH) sharing(host string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if options, isKnown := s.shared[host]; isKnown {
		return options
	}
	if s.folder == "" {
		s.folder, _ = os.MkdirTemp("/tmp", "kelpie-ssh-") // $TMPDIR may be too long for a socket
	}
	s.shared[host] = nil
	if _, err := askLocally(slices.Concat(s.words, []string{"-O", "check", host})...); err != nil && s.folder != "" {
		// If this program is killed, the connection ends after ControlPersist seconds.
		s.shared[host] = []string{"ControlMaster=auto", "ControlPersist=30", fmt.Sprint("ControlPath=", s.folder, "/", len(s.shared))}
	}
	return s.shared[host]
}

// Disconnect ends the shared connection to a host, so that the next call logs in again.
func (s *SSH) Disconnect(host string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disconnect(host)
}

func (s *SSH) disconnect(host string) {
	if options := s.shared[host]; options != nil {
		_, _ = askLocally(append(s.with(options), "-O", "exit", host)...) // it may have ended, or never begun
	}
}

// Close ends all connections.
func (s *SSH) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for host := range s.shared {
		s.disconnect(host)
	}
	_ = os.RemoveAll(s.folder) // the system cleans /tmp
	s.folder, s.shared = "", map[string][]string{}
}
