package remote

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// sshWith returns OpenSSH with a configuration file that has this text.
func sshWith(t *testing.T, text string) *SSH {
	t.Helper()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("ssh is missing")
	}
	config := filepath.Join(t.TempDir(), "config")
	testkit.Check(t, os.WriteFile(config, []byte(text), 0o600))
	s := NewSSH([]string{"ssh", "-F", config})
	t.Cleanup(s.Close)
	return s
}

func TestTheOperatorsTimeoutHolds(t *testing.T) {
	t.Parallel()
	s := sshWith(t, "Host slow\nConnectTimeout 5m\nHost fast\nConnectTimeout 3\n")
	for host, want := range map[string]string{"root@slow": "300", "fast": "3", "other": "15"} {
		words := append(s.to(host), "-G", host) // it only prints the settings
		got := string(testkit.Must(exec.Command(words[0], words[1:]...).Output()))
		if !strings.Contains(got, "\nconnecttimeout "+want+"\n") {
			t.Errorf("%s: want a timeout of %s s, got:\n%s", host, want, got)
		}
	}
	if limit := s.timeoutOf("slow").loginLimit(); limit <= 5*time.Minute {
		t.Errorf("the login is ended after %v, before the operator's timeout", limit)
	}
}

// silentJump is a jump host that never answers.
const silentJump = "ProxyCommand sh -c 'cat >/dev/null; :'\n"

func TestTheDefaultTimeoutSaysHowToWaitLonger(t *testing.T) {
	testkit.Gate(t) // it waits for the whole default timeout
	t.Parallel()
	s := sshWith(t, silentJump)
	err := Host{Name: "vm1", SSH: s}.Run(t.Context(), "true", nil, nil)
	want := `--ssh "` + Quote(s.words...) + ` -o ConnectTimeout=120"`
	if !IsLost(err) || !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want a lost connection with %s", err, want)
	}
}

func TestTheOperatorsTimeoutGetsNoAdvice(t *testing.T) {
	t.Parallel()
	err := Host{Name: "vm1", SSH: sshWith(t, silentJump+"ConnectTimeout 1\n")}.Run(t.Context(), "true", nil, nil)
	if !IsLost(err) || !strings.Contains(err.Error(), "timed out") || strings.Contains(err.Error(), "--ssh") {
		t.Errorf("%v, want only the timeout of ssh", err)
	}
}
