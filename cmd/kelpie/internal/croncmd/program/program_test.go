package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func programOf(path, text string) *Program {
	due := time.Date(2027, 1, 4, 2, 0, 0, 0, time.FixedZone("", 3600))
	return testkit.Must(New(testkit.Must(crontab.Parse(path, []byte(text)))[0], due, PAM{Etc: "/no/etc"}))
}

func outputOf(t *testing.T, p *Program) string {
	t.Helper()
	var out strings.Builder
	_, err := p.Run(t.Context(), &out, time.Second)
	return fmt.Sprint(out.String(), err)
}

func TestAPlainFileHasTheEnvironmentOfTheAgentWithoutItsToken(t *testing.T) {
	t.Setenv("KELPIE_TOKEN", "secret")
	t.Setenv("OWN", "own")
	got := outputOf(t, programOf("/a", "A=' a'\nKELPIE_JOB_DUE_AT=x\n@daily echo \"$KELPIE_TOKEN,$OWN,$A,$KELPIE_JOB_DUE_AT\"; cat >&2; exit 3%in"))
	if want := ",own, a,2027-01-04T01:00:00Z\nin\nexit 3"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestALineGetsItsUserAndNothingOfTheAgent(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.NotApplicable(t, "only root can change the user")
	}
	t.Setenv("OWN", "own")
	groups := testkit.Must(syscall.Getgroups())
	testkit.Check(t, syscall.Setgroups([]int{4711}))
	defer func() { testkit.Check(t, syscall.Setgroups(groups)) }()
	open := testkit.Must(os.Open(os.DevNull))
	defer open.Close()
	for _, name := range []string{"nobody", "root"} {
		u := testkit.Must(LookUp(name))
		want := string(testkit.Must(exec.Command("id", name).Output())) + name + " " + u.Home + " /usr/bin:/bin\n0 1 2 <nil>"
		got := outputOf(t, programOf("/cron.d/a", "LOGNAME=x\n@daily "+name+` id; echo $OWN $LOGNAME $HOME $PATH; for n in 0 1 2 3 4 5 6 7 8 9; do [ ! -L /proc/$$/fd/$n ] || printf "$n "; done`))
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestOnlyANameIsAUser(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"0", "--help", "/opt/x", "no-such-user"} {
		if _, err := LookUp(name); !errors.Is(err, ErrNoUser) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestARunEndsWithItsShell(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var out strings.Builder
	closed, err := programOf("/a", "@daily cd "+dir+"; (until [ -e go ]; do sleep 0.05; done; seq 100000 && touch done) & echo started").Run(t.Context(), &out, time.Second)
	testkit.Check(t, err)
	select {
	case <-closed:
		t.Fatal("the background process has gone")
	default:
	}
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "go"), nil, 0o600))
	<-closed
	if _, err := os.Stat(filepath.Join(dir, "done")); err != nil || out.String() != "started\n" {
		t.Errorf("output %.40q: %v", out.String(), err)
	}
}

// cancelAtWrite ends a context at the first output.
type cancelAtWrite struct {
	strings.Builder
	cancel context.CancelFunc
}

func (w *cancelAtWrite) Write(p []byte) (int, error) {
	w.cancel()
	return w.Builder.Write(p)
}

func TestAStopReachesTheWholeGroup(t *testing.T) {
	t.Parallel()
	for script, tt := range map[string]struct {
		grace time.Duration
		want  string
	}{
		`(trap 'sleep 0.5; echo cleaned; exit' TERM; echo ready; while :; do sleep 0.1; done) 2>/dev/null; :`: {time.Minute, "ready\ncleaned\n"},
		`(trap '' TERM; echo ready; sleep 1000); :`:                                                           {time.Millisecond, "ready\n"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		out := &cancelAtWrite{cancel: cancel}
		closed, err := programOf("/a", "@daily "+script).Run(ctx, out, tt.grace)
		<-closed // no process is left
		if out.String() != tt.want || !strings.Contains(fmt.Sprint(err), "cut short") {
			t.Errorf("%s: %q, %v", script, out.String(), err)
		}
	}
}

func TestOutputIsMailedAsMailtoSays(t *testing.T) {
	dir := t.TempDir()
	mail := filepath.Join(dir, "mail")
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "sendmail"), []byte("#!/bin/sh\n{ echo \"$*\"; cat; } >"+mail+"\n"), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, tt := range map[string]struct{ path, text, output, want string }{
		"to the address":              {"/a", "MAILTO=a@example.com\n@daily x", "To: b\n.\n", "-i -t\nFrom: root (Cron Daemon)\nTo: a@example.com\nSubject: Cron <" + OwnName() + "@web1> x\n"},
		"the output stays the body":   {"/a", "MAILTO=a\n@daily x", "To: b\n.\n", "auto-generated\n\nTo: b\n.\n"},
		"to the user of the line":     {"/crontabs/" + OwnName(), "@daily x", "text", "To: " + OwnName() + "\n"},
		"not with an empty MAILTO":    {"/crontabs/" + OwnName(), "MAILTO=\"\"\n@daily x", "text", ""},
		"not without output":          {"/a", "MAILTO=a\n@daily x", "", ""},
		"not unasked in a plain file": {"/a", "@daily x", "text", ""},
	} {
		testkit.Check(t, os.WriteFile(mail, nil, 0o600))
		testkit.Check(t, programOf(tt.path, tt.text).Mail(t.Context(), "web1", tt.output))
		if got := string(testkit.Must(os.ReadFile(mail))); !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}
