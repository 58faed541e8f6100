package remote

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestOpenSSHIsSetUpForScripts(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("ssh is missing")
	}
	config := filepath.Join(t.TempDir(), "config")
	testkit.Check(t, os.WriteFile(config, []byte("RemoteCommand tmux attach\nRequestTTY force\nLocalForward 1 localhost:1\n"), 0o600))
	s := NewSSH([]string{"ssh", "-F", config, "-o", "connecttimeout=3"})
	words := append(s.to("vm1"), "-G", "vm1") // it only prints the settings
	got := string(testkit.Must(exec.Command(words[0], words[1:]...).Output()))
	for setting, isWanted := range map[string]bool{
		"requesttty false": true, "connecttimeout 3": true, "serveraliveinterval 15": true, "controlpath " + s.folder: true, "remotecommand": false, "localforward": false,
	} {
		if strings.Contains(got, "\n"+setting) != isWanted {
			t.Errorf("%s: want %v", setting, isWanted)
		}
	}
	folder := s.folder
	s.Close()
	if _, err := os.Stat(folder); err == nil {
		t.Error("the folder of the sockets stays")
	}
}

func TestAWrapperGetsNoOptions(t *testing.T) {
	t.Parallel()
	words := []string{"tsh", "ssh"}
	if got := NewSSH(words).to("vm1"); !slices.Equal(got, words) {
		t.Errorf("got %q", got)
	}
}
