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

// SSH is a command that reaches hosts: OpenSSH, or any wrapper that takes a host and a command line.
// Only OpenSSH gets further options.
type SSH struct {
	words     []string
	isOpenSSH bool

	mu       sync.Mutex
	folder   string                    // of the sockets; "" before the first
	shared   map[string][]string       // by host, the options that share its connection
	timeouts map[string]connectTimeout // by host
}

// forScripts turns off what a configuration may have for people, as scp does. ServerAliveInterval notices
// a host that stops answering.
var forScripts = []string{
	"RequestTTY=no", "RemoteCommand=none", "PermitLocalCommand=no", "ClearAllForwardings=yes", "ForwardX11=no",
	"ServerAliveInterval=15",
}

// NewSSH takes a command with its options. The caller calls Close.
func NewSSH(words []string) *SSH {
	s := &SSH{words: words, shared: map[string][]string{}, timeouts: map[string]connectTimeout{}}
	if filepath.Base(words[0]) == "ssh" {
		version, _ := askLocally(words[0], "-V")
		s.isOpenSSH = bytes.Contains(version, []byte("OpenSSH"))
	}
	return s
}

// askLocally runs a command of ssh that does not log in.
func askLocally(words ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.WaitDelay = time.Second
	return cmd.CombinedOutput()
}

// to returns the command that reaches a host, up to its name.
func (s *SSH) to(host string) []string {
	if !s.isOpenSSH {
		return s.words
	}
	return s.with(slices.Concat(forScripts, s.timeoutOf(host).options(), s.sharing(host)))
}

// attributes detach OpenSSH from the terminal if this program runs under nohup. On a shared connection,
// ssh ends at SIGHUP even if it was started with that signal ignored.
func (s *SSH) attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: s.isOpenSSH && signal.Ignored(syscall.SIGHUP)}
}

// with adds the options that the operator's command does not set.
func (s *SSH) with(options []string) []string {
	words, own := []string{s.words[0]}, strings.ToLower(strings.Join(s.words[1:], " "))
	for _, option := range options {
		if name, _, _ := strings.Cut(option, "="); !strings.Contains(own, strings.ToLower(name)) {
			words = append(words, "-o", option)
		}
	}
	return append(words, s.words[1:]...)
}

// sharing returns the options with which all calls to a host need one login. If the operator has a shared
// connection open already, ssh uses that.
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
