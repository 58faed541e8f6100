package structure

import (
	"fmt"
	"go/ast"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// A longer file or function is a sign that a second concept wants a place of its own. A function
// is measured in statements, so that joining two of them on a line gains nothing. A file is measured
// in lines of code, so that nobody shortens a comment to stay within the limit.
const (
	maxFile = 400 // lines of code
	maxFunc = 60  // statements
)

// allowed lists what may be longer, with the reason: "dir/file.go" or
// "dir/file.go:Func". An entry that is not needed any more is an error too.
var allowed = map[string]string{}

// empty names say where code was put, not what it does.
var emptyNames = []string{"util", "utils", "common", "types", "models", "helpers", "misc", "shared", "base"}

// tooLong returns what is too long in f, by name, with its length.
func tooLong(f file) map[string]int {
	found := map[string]int{}
	if f.test {
		return found
	}
	if f.lines > maxFile {
		found[f.path] = f.lines
	}
	for _, d := range f.tree.Decls {
		fn, ok := d.(*ast.FuncDecl)
		if !ok {
			continue
		}
		if n := statements(fn); n > maxFunc {
			found[f.path+":"+fn.Name.Name] = n
		}
	}
	return found
}

// statements also counts those that begin an if or a for, each case, and those of function literals.
func statements(fn *ast.FuncDecl) (count int) {
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n.(type) {
		case *ast.BlockStmt:
		case ast.Stmt:
			count++
		}
		return true
	})
	return count
}

func TestFilesAndFunctionsAreShort(t *testing.T) {
	t.Parallel()
	long := map[string]int{}
	for _, f := range source(t) {
		maps.Copy(long, tooLong(f))
	}
	for _, words := range judge(long, allowed) {
		t.Error(words)
	}
}

// judge compares what is too long with what may be.
func judge(long map[string]int, allowed map[string]string) []string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(long)) {
		if allowed[name] == "" {
			words = append(words, fmt.Sprintf("%s has the size %d; more than %d lines of code in a file or %d statements in a function hide a second concept: give it its own place, or allow it in test/structure with the reason",
				name, long[name], maxFile, maxFunc))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(allowed)) {
		if _, still := long[name]; !still {
			words = append(words, name+" is not too long any more: take it off the list in test/structure")
		}
	}
	return words
}

func TestNoPackageHasAnEmptyName(t *testing.T) {
	t.Parallel()
	for _, f := range source(t) {
		if words := emptyName(f); words != "" {
			t.Error(words)
		}
	}
}

func emptyName(f file) string {
	for _, name := range []string{strings.TrimSuffix(f.tree.Name.Name, "_test"), path.Base(f.dir)} {
		if slices.Contains(emptyNames, name) {
			return fmt.Sprintf("%s: a package named %q says nothing about what it is for", f.path, name)
		}
	}
	return ""
}

func TestTheSizesCanBreak(t *testing.T) {
	t.Parallel()
	fn := func(n int, line string) string { return "func long() {\n" + strings.Repeat(line+"\n", n) + "}\n" }
	for name, tt := range map[string]struct {
		path, text string
		want       string
	}{
		"the most statements":             {"queue/a.go", "package queue\n" + fn(maxFunc, "f()\n// why"), ""},
		"one more is too many":            {"queue/a.go", "package queue\n" + fn(maxFunc+1, "f()"), "queue/a.go:long has the size"},
		"also if they share lines":        {"queue/a.go", "package queue\n" + fn(maxFunc/2+1, "if f(); ok {}"), "queue/a.go:long has the size"},
		"400 lines are a file":            {"queue/a.go", "package queue\n" + strings.Repeat("var _ int // why\n", 399), ""},
		"comments do not count":           {"queue/a.go", "package queue\n" + strings.Repeat("\n// why\nvar _ int\n", 399), ""},
		"the lines of a string count":     {"queue/a.go", "package queue\nvar _ = `" + strings.Repeat("\n", 399) + "`\n", "queue/a.go has the size 401"},
		"401 are too many":                {"queue/a.go", "package queue\n" + strings.Repeat("var _ int\n", 400), "queue/a.go has the size 401"},
		"tests may be long":               {"queue/a_test.go", "package queue\n" + fn(500, "f()"), ""},
		"what is allowed may be long":     {"queue/allowed.go", "package queue\n" + strings.Repeat("var _ int\n", 400), ""},
		"a package util says nothing":     {"queue/util/a.go", "package util\n", `named "util" says nothing`},
		"nor in a folder of another name": {"queue/x/a.go", "package common\n", `named "common" says nothing`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, err := parse(tt.path, []byte(tt.text))
			if err != nil {
				t.Fatal(err)
			}
			permits := map[string]string{}
			if strings.Contains(tt.path, "allowed") {
				permits[tt.path] = "for this test"
			}
			got := strings.Join(judge(tooLong(f), permits), "\n") + emptyName(f)
			if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("says %q, want %q", got, tt.want)
			}
		})
	}
	if got := judge(nil, map[string]string{"queue/a.go": "was long"}); len(got) != 1 {
		t.Errorf("an entry without need: %q, want one message", got)
	}
}
