package house

import (
	"go/ast"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// packagesByTest returns the folders that declare each test function.
func packagesByTest(t *testing.T) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, f := range source(t) {
		for _, decl := range f.tree.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && f.test && fn.Recv == nil {
				found[fn.Name.Name] = append(found[fn.Name.Name], "./"+f.dir)
			}
		}
	}
	return found
}

// make test skips these tests by name in all packages, and CI runs them in the package
// that the line names. So a second test of that name would run nowhere.
func TestEachSlowTestExistsOnce(t *testing.T) {
	t.Parallel()
	packages := packagesByTest(t)
	for line := range strings.Lines(document(t, ".ci/slow-tests")) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		pkg, name, _ := strings.Cut(line, " ")
		name, script, isScript := strings.Cut(name, "/")
		if !slices.Equal(packages[name], []string{pkg}) {
			t.Errorf(".ci/slow-tests: %q: want a package and a test that only it has; found that test in %v", line, packages[name])
		}
		if _, err := os.Stat(path.Join("../..", pkg, "testdata", script+".txtar")); isScript && err != nil {
			t.Errorf(".ci/slow-tests: %q: a subtest must be a script: %v", line, err)
		}
	}
}

// After a rename, CI would no longer judge the durations of such a test.
func TestEachTimedTestOfCIExists(t *testing.T) {
	t.Parallel()
	packages := packagesByTest(t)
	_, list, ok := strings.Cut(document(t, ".ci/run"), "\ntimed_tests=")
	if !ok {
		t.Fatal(".ci/run has no timed_tests")
	}
	list, _, _ = strings.Cut(list, "\ntimed()")
	for _, name := range strings.FieldsFunc(list, func(r rune) bool { return r == '|' || r == '\'' }) {
		if strings.HasPrefix(name, "Test") && packages[name] == nil {
			t.Errorf(".ci/run names %s, which does not exist", name)
		}
	}
}
