package hosts

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// newOperator reaches hosts that are folders of dir. As ssh does, it gives its last argument to a shell.
func newOperator(t *testing.T, dir string) *Operator {
	if runtime.GOOS != "linux" {
		t.Skip("the scripts are for Linux hosts")
	}
	ssh := filepath.Join(t.TempDir(), "ssh")
	script := "cd " + remote.Quote(dir) + `/"$1" 2>/dev/null || { echo no route >&2; exit 255; }; MACHINE_ROOT=$PWD exec sh -c "$2"`
	testkit.Check(t, os.WriteFile(ssh, []byte(script), 0o600))
	o := &Operator{SSH: []string{"sh", ssh}, Progress: t.Output()}
	t.Cleanup(o.Unlock)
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
	first.Unlock()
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

func TestEachFunctionThatAPlanNamesExists(t *testing.T) {
	t.Parallel()
	found := 0
	for _, file := range testkit.Must(filepath.Glob("../plan/*.go")) {
		for _, m := range regexp.MustCompile(`"([a-z]+(?:_[a-z]+)+)"`).FindAllStringSubmatch(string(testkit.Must(os.ReadFile(file))), -1) {
			found++
			if !strings.Contains(functions(), "\n"+m[1]+"() ") {
				t.Errorf("%s names %s", file, m[1])
			}
		}
	}
	if found < 30 {
		t.Errorf("found only %d", found)
	}
}

func TestTheReserveOfBothCommands(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]plan.Reserve{
		`Welcome!` + "\n" + `{"whole":true,"lacks":[],"machines":[{"address":"a","troubles":[{"level":"warning"}]}]}`: {IsWhole: true},
		`{"whole":false,"lacks":["x"],"machines":[{"address":"a","troubles":[{"level":"blocks"}]}]}`:                  {Lacks: []string{"x"}, Blocked: []string{"a"}},
		`{"problems":[],"reserve":{"whole":true,"lacks":[]}}`:                                                         {IsWhole: true},
		``: {Lacks: []string{`"kelpie machines" there gives no answer`}},
	} {
		if got := parseReserve([]byte(text)); got.IsWhole != want.IsWhole || !slices.Equal(got.Lacks, want.Lacks) || !slices.Equal(got.Blocked, want.Blocked) {
			t.Errorf("%s: %+v", text, got)
		}
	}
}
