package structure

import (
	"fmt"
	"go/ast"
	"go/token"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// olderEffects lists the files that break the rule of hiddenEffects, and how often. It may only shrink.
const olderEffects = "testdata/hidden-effects.txt"

// hiddenEffects returns where an if or a switch begins with a statement that changes something.
// Readers take that line for a condition, and miss the change. Two forms are allowed: a declaration
// with :=, and an assignment to err.
func hiddenEffects(f file) (places []string) {
	ast.Inspect(f.tree, func(n ast.Node) bool {
		var first ast.Stmt
		switch n := n.(type) {
		case *ast.IfStmt:
			first = n.Init
		case *ast.SwitchStmt:
			first = n.Init
		case *ast.TypeSwitchStmt:
			first = n.Init
		}
		if first != nil && !declaresOrSetsErr(first) {
			places = append(places, f.fset.Position(first.Pos()).String())
		}
		return true
	})
	return places
}

func declaresOrSetsErr(s ast.Stmt) bool {
	assignment, ok := s.(*ast.AssignStmt)
	if !ok {
		return false
	}
	return assignment.Tok == token.DEFINE || slices.ContainsFunc(assignment.Lhs, func(e ast.Expr) bool {
		name, ok := e.(*ast.Ident)
		return ok && name.Name == "err"
	})
}

// compareEffects returns a message for each file that has more or fewer places than the list allows.
func compareEffects(found map[string][]string, listed map[string]int) (messages []string) {
	for _, path := range slices.Sorted(maps.Keys(found)) {
		if places := found[path]; len(places) > listed[path] {
			messages = append(messages, fmt.Sprintf("%s: an if or switch may begin only with := or an assignment to err. "+
				"Give the statement its own line. %d of these are older than the rule: %s", path, listed[path], strings.Join(places, " ")))
		}
	}
	for _, path := range slices.Sorted(maps.Keys(listed)) {
		if len(found[path]) < listed[path] {
			messages = append(messages, path+" has fewer hidden effects now: run go test ./test/structure -run HidesAnEffect -update")
		}
	}
	return messages
}

func TestNoConditionHidesAnEffect(t *testing.T) {
	t.Parallel()
	found := map[string][]string{}
	for _, f := range source(t) {
		found[f.path] = hiddenEffects(f)
	}
	listed := map[string]int{}
	var shrunk strings.Builder
	for line := range strings.Lines(string(testkit.Must(os.ReadFile(olderEffects)))) {
		path, count, _ := strings.Cut(strings.TrimSpace(line), " ")
		listed[path] = testkit.Must(strconv.Atoi(count))
		if *update {
			listed[path] = min(listed[path], len(found[path]))
		}
		if listed[path] > 0 {
			fmt.Fprintln(&shrunk, path, listed[path])
		}
	}
	if *update {
		testkit.Check(t, os.WriteFile(olderEffects, []byte(shrunk.String()), 0o644))
	}
	for _, message := range compareEffects(found, listed) {
		t.Error(message)
	}
}

func TestTheRuleForConditionsCanBreak(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		code   string
		listed int
		want   string // in the message; empty: there is none
	}{
		"a declaration":             {code: "if n := f(); n > 0 {}"},
		"an assignment to err":      {code: "if n, err = f(); err != nil {}"},
		"another assignment":        {code: "if n = f(); n > 0 {}", want: "a.go:3:4"},
		"a field named err":         {code: "if s.err = f(); ok {}", want: "its own line"},
		"an increment":              {code: "if n++; n > 0 {}", want: "its own line"},
		"a call":                    {code: "if f(); ok {}", want: "its own line"},
		"after else":                {code: "if ok {} else if f(); ok {}", want: "its own line"},
		"in a switch":               {code: "switch n = f(); {}", want: "its own line"},
		"an older one":              {code: "if f(); ok {}", listed: 1},
		"a new one in an old file":  {code: "if f(); ok {}\nif g(); ok {}", listed: 1, want: "its own line"},
		"an older one that is gone": {code: "if ok {}", listed: 1, want: "-update"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := testkit.Must(parse("a.go", []byte("package a\nfunc _() {\n"+tt.code+"\n}\n")))
			got := strings.Join(compareEffects(map[string][]string{f.path: hiddenEffects(f)}, map[string]int{f.path: tt.listed}), "\n")
			if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("says %q, want %q", got, tt.want)
			}
		})
	}
}
