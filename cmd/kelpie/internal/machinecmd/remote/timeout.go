package remote

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A command must not hang on a host that is off, so ssh gets the option ConnectTimeout. But an option on the
// command line would override a longer timeout in the operator's SSH configuration, which a jump host may need. So
// the code here first asks ssh what is configured, and adds its default only if nothing is.

const (
	// defaultConnectSeconds is how long ssh waits for a host that does not answer. OpenSSH counts the whole login
	// at a jump host towards this time, so an operator who types a password and a code there needs a longer
	// timeout.
	defaultConnectSeconds = 15

	// loginWithin is how long a login may take, and equals the time that sshd waits for a password by default. It
	// also applies if --ssh names a wrapper, a program other than OpenSSH, which may have no timeout.
	loginWithin = 2 * time.Minute
)

// connectTimeout is the option ConnectTimeout for one host. The zero value is for a wrapper and for this
// computer, which have no such option.
type connectTimeout struct {
	configured time.Duration // the timeout that the operator has set, in a file or with --ssh
	isDefault  bool          // the operator has configured none, so defaultConnectSeconds applies
	command    string        // the operator's ssh with its options
}

// configuredTimeout finds the timeout in the output of "ssh -G", which has "none" if no timeout is set.
var configuredTimeout = regexp.MustCompile(`(?m)^connecttimeout (\d+)$`)

// timeoutOf asks OpenSSH for the operator's timeout, because our option on the command line would override it.
func (s *SSH) timeoutOf(host string) connectTimeout {
	if !s.isOpenSSH {
		return connectTimeout{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, isKnown := s.timeouts[host]; isKnown {
		return t
	}
	t := connectTimeout{isDefault: true, command: Quote(s.words...)}
	settings, _ := askLocally(slices.Concat(s.words, []string{"-G", host})...) // the login reports a wrong configuration
	if found := configuredTimeout.FindSubmatch(settings); found != nil {
		t.configured, _ = time.ParseDuration(string(found[1]) + "s") // it has only digits
		t.isDefault = false
	}
	s.timeouts[host] = t
	return t
}

func (t connectTimeout) options() []string {
	if !t.isDefault {
		return nil
	}
	return []string{fmt.Sprint("ConnectTimeout=", defaultConnectSeconds)}
}

// loginLimit bounds the connection and the login together, so it leaves room for the operator's timeout.
func (t connectTimeout) loginLimit() time.Duration { return t.configured + loginWithin }

// noAnswer is the error after loginLimit.
func (t connectTimeout) noAnswer() error {
	if t.configured == 0 {
		return &Error{lostCode, "no answer within two minutes"}
	}
	return &Error{lostCode, fmt.Sprint("no answer within ", t.loginLimit())}
}

// explain adds advice on how to wait longer, if a login has failed at the default timeout. It looks at the message
// of ssh, because the exit code does not show a timeout.
func (t connectTimeout) explain(err error) error {
	failed, ok := errors.AsType[*Error](err)
	hasTimedOut := ok && failed.Code == lostCode && strings.Contains(failed.Stderr, "timed out")
	if !hasTimedOut || !t.isDefault {
		return err
	}
	const advice = "%s\nto wait longer than %d s, as a jump host may need, add --ssh %q, or set ConnectTimeout for this host in your SSH configuration"
	return &Error{lostCode, fmt.Sprintf(advice, failed.Stderr, defaultConnectSeconds, t.command+" -o ConnectTimeout=120")}
}
