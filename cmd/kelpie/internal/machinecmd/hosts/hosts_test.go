package hosts

import (
	"bytes"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// newOperator reaches hosts that are folders of dir. As ssh does, it gives its last argument to a shell.
// The login prints a text before and after that.
func newOperator(t *testing.T, dir string) *Operator {
	if runtime.GOOS != "linux" {
		t.Skip("the scripts are for Linux hosts")
	}
	ssh := filepath.Join(t.TempDir(), "ssh")
	script := "cd " + remote.Quote(dir) + `/"$1" 2>/dev/null || { echo no route >&2; exit 255; }; printf 'Welcome\nlooked'; MACHINE_ROOT=$PWD sh -c "$2"; code=$?; echo Goodbye; exit $code`
	testkit.Check(t, os.WriteFile(ssh, []byte(script), 0o600))
	o := &Operator{SSH: remote.NewSSH([]string{"sh", ssh}), Progress: t.Output()}
	t.Cleanup(o.Close)
	return o
}

func newHosts(t *testing.T, names ...string) (dir string) {
	dir = t.TempDir()
	for _, name := range names {
		testkit.Check(t, os.MkdirAll(filepath.Join(dir, name, "run"), 0o700))
	}
	return dir
}

var hostile = []string{"", "a b", "$(touch x)", "`touch x`", "'; touch x; '", `"; touch x; "`, "a\n}\ntouch x\n{", "*", "-n", "~", `\`, "é\t#"}

func TestArgumentsAndNamesOfFilesStayText(t *testing.T) {
	t.Parallel()
	dir := newHosts(t, "vm1")
	o := newOperator(t, dir)
	for _, text := range hostile {
		var out strings.Builder
		testkit.Check(t, o.Call(t.Context(), "vm1", &out, "printf", "[%s]", text))
		path := filepath.Join(dir, "uploads", "file"+text)
		testkit.Check(t, o.host("vm1").Upload(t.Context(), strings.NewReader("content"), path))
		if content, _ := os.ReadFile(path); out.String() != "["+text+"]" || string(content) != "content" {
			t.Errorf("%q came as %s, and its file has %q", text, &out, content)
		}
		if _, err := ParseHosts([]string{"vm1", "vm2", text}); err == nil {
			t.Errorf("%q is taken for a host", text)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "vm1", "x")); err == nil {
		t.Error("a text has run as a command")
	}
}

func TestTheListOfHosts(t *testing.T) {
	t.Parallel()
	all := testkit.Must(ParseHosts([]string{"admin@vm1=10.0.0.1", "vm2.example", "10.0.0.3", "vm4"}))
	if all[0].Name != "admin@vm1" || all[0].Chosen != "10.0.0.1" || len(all.Servers()) != 3 {
		t.Errorf("got %+v", all)
	}
	for _, wrong := range []string{"a b", "a b c=", "a b c=10.0.0", "a b c=::1", "a b -oProxyCommand=x", "a b =10.0.0.1"} {
		if _, err := ParseHosts(strings.Fields(wrong)); err == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}

func TestOneOperatorWorksAtATime(t *testing.T) {
	t.Parallel()
	dir := newHosts(t, "vm1", "vm2")
	first, second := newOperator(t, dir), newOperator(t, dir)
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	testkit.Check(t, first.Lock(ctx, "Ann", []string{"vm2", "vm1"}))
	if err := second.Lock(t.Context(), "Bob", []string{"vm2"}); err == nil || !strings.Contains(err.Error(), "vm2: another operator is at work: Ann, since ") {
		t.Errorf("the second got %v", err)
	}
	kill()
	testkit.Check(t, second.Lock(t.Context(), "Bob", []string{"vm1", "vm2"}))
	first.Close()
	if _, err := first.Run(t.Context(), plan.Step{Host: "vm1", What: "go on", Call: []string{"true"}}); err == nil || !strings.Contains(err.Error(), "was lost") {
		t.Errorf("the first went on without its lock: %v", err)
	}
	if err := first.Lock(t.Context(), "Ann", []string{"gone"}); err == nil || err.Error() != "gone: cannot log in: no route" {
		t.Errorf("got %v", err)
	}
}

func TestAFailedStepIsUndoneAndEndsThePlan(t *testing.T) {
	t.Parallel()
	dir := newHosts(t, "vm1")
	done, err := newOperator(t, dir).Run(t.Context(),
		plan.Step{Host: "vm1", Call: []string{"echo", "result"}, Output: plan.Result},
		plan.Step{Host: "vm1", What: "work", Call: []string{"fail", "the cause"}, Undo: []plan.Step{{Host: "vm1", Call: []string{"touch", "undone"}}}},
		plan.Step{Host: "vm1", Call: []string{"touch", "later"}},
	)
	if len(done) != 1 || !slices.Equal(done[0].Result, []string{"result"}) || err == nil || err.Error() != "vm1: could not work: the cause" {
		t.Errorf("done %+v, error %v", done, err)
	}
	if files, _ := filepath.Glob(filepath.Join(dir, "vm1", "[ul]*")); len(files) != 1 || filepath.Base(files[0]) != "undone" {
		t.Errorf("files %q", files)
	}
}

func TestOutputArrivesWholeAndAlone(t *testing.T) {
	t.Parallel()
	dir := newHosts(t, "vm1")
	o := newOperator(t, dir)
	for _, size := range []int{0, 1, 3 << 20} {
		content := make([]byte, size)
		rand.Read(content)
		testkit.Check(t, os.WriteFile(filepath.Join(dir, "vm1", "from"), content, 0o600))
		var out bytes.Buffer
		testkit.Check(t, o.Call(t.Context(), "vm1", &out, "cat", "from"))
		if !bytes.Equal(out.Bytes(), content) {
			t.Errorf("%d bytes came as %d", size, out.Len())
		}
	}
	o.SSH = remote.NewSSH([]string{"sh", "-c", "echo This account is for sftp only"})
	if err := o.Call(t.Context(), "vm1", nil, "true"); err == nil || err.Error() != "the login runs no shell commands: This account is for sftp only" {
		t.Errorf("got %v", err)
	}
}

func TestATurnThatFailsRunsItsRescue(t *testing.T) {
	t.Parallel()
	for fails, want := range map[string]string{"true": "drained restarted ", "false": "drained resumed "} {
		var out strings.Builder
		say := func(text string) []string { return []string{"printf", "%s ", text} }
		script := turnScript(plan.Step{Calls: [][]string{say("drained"), {fails}, say("restarted")}, Rescue: [][]string{{"false"}, say("resumed")}})
		err := newOperator(t, newHosts(t, "vm1")).host("vm1").Run(t.Context(), script, &out, nil)
		if out.String() != want || (err == nil) != (fails == "true") {
			t.Errorf("with %s: %q, %v", fails, &out, err)
		}
	}
}

func TestAFileThatWasJustEditedIsNotReplaced(t *testing.T) {
	t.Parallel()
	dir := newHosts(t, "vm1")
	path := filepath.Join(dir, "kelpie.yaml")
	testkit.Check(t, os.WriteFile(path, []byte("edited"), 0o640))
	for _, tt := range [][2]string{{"seen", "edited"}, {"edited", "next"}} {
		_, err := newOperator(t, dir).Run(t.Context(), plan.Step{Host: "vm1", Action: plan.Write, File: plan.File{Path: path, Text: "next", Before: tt[0]}})
		if got := string(testkit.Must(os.ReadFile(path))); got != tt[1] || (err == nil) != (got == "next") || testkit.Must(os.Stat(path)).Mode() != 0o640 {
			t.Errorf("after %q: %q, %v", tt[0], got, err)
		}
	}
}

func TestTheReserveOfBothCommands(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]plan.Reserve{
		`{"whole":true,"lacks":[],"machines":[{"address":"a","troubles":[{"level":"warning"}]}]}`:    {IsWhole: true},
		`{"whole":false,"lacks":["x"],"machines":[{"address":"a","troubles":[{"level":"blocks"}]}]}`: {Lacks: []string{"x"}, Blocked: []string{"a"}},
		`{"may_fail":true,"whole":true,"lacks":[]}`:                                                  {IsWhole: true, MayFail: true},
		`{"problems":[],"reserve":{"whole":true,"lacks":[]}}`:                                        {IsWhole: true},
		``: {Lacks: []string{`"kelpie machines" there gives no answer`}},
	} {
		if got := parseReserve([]byte(text)); got.IsWhole != want.IsWhole || got.MayFail != want.MayFail || !slices.Equal(got.Lacks, want.Lacks) || !slices.Equal(got.Blocked, want.Blocked) {
			t.Errorf("%s: %+v", text, got)
		}
	}
}

func TestAHostBeforeThePreviousReleaseIsRefused(t *testing.T) {
	t.Parallel()
	const script, agent = "usr/share/kelpie/kelpie-redis", "usr/lib/systemd/system/kelpie-cron.service"
	const folders = "usr/lib/tmpfiles.d/kelpie-cron.conf"
	for name, tt := range map[string]struct {
		status    string // of the package in dpkg
		files     []string
		isRefused bool
	}{
		"release 1.8":                      {"installed", []string{script, agent}, true},
		"release 1.9":                      {"installed", []string{script, agent, folders}, false},
		"an installation that was stopped": {"half-installed", []string{script}, false},
		"no package":                       {"not-installed", nil, false},
	} {
		dir := newHosts(t, "vm1")
		files := map[string]string{"usr/bin/dpkg-query": "echo " + tt.status, "usr/bin/id": "echo 1000"} // the next check ends the script
		for _, file := range tt.files {
			files[file] = ""
		}
		for file, text := range files {
			path := filepath.Join(dir, "vm1", file)
			testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o700))
			testkit.Check(t, os.WriteFile(path, []byte("#!/bin/sh\n"+text), 0o700))
		}
		want := "the login is not root"
		if tt.isRefused {
			want = `Upgrade it to 1.9 first: run "kelpie machines apply --package FILE" with the program and the package of 1.9`
		}
		for _, function := range []string{scripts.Look, scripts.Status} {
			if err := newOperator(t, dir).Call(t.Context(), "vm1", nil, function); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, %s: %v, want %q", name, function, err, want)
			}
		}
	}
}
