package structure

import (
	"cmp"
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// exported returns the exported top-level names of a file that other modules can import.
func exported(f file) (names []string) {
	if f.test || f.tree.Name.Name == "main" || slices.Contains(strings.Split(f.dir, "/"), "internal") {
		return nil
	}
	ast.Inspect(f.tree, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.FuncDecl:
			if n.Recv == nil {
				names = append(names, n.Name.Name)
			}
		case *ast.TypeSpec:
			names = append(names, n.Name.Name)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				names = append(names, name.Name)
			}
		}
		return false
	})
	return slices.DeleteFunc(names, func(name string) bool { return !ast.IsExported(name) })
}

func TestTheTestOfTheAPICoversEachImportablePackage(t *testing.T) {
	t.Parallel()
	compat := document(t, "test/compat/releases_test.go")
	for _, f := range source(t) {
		if len(exported(f)) > 0 && !strings.Contains(compat, `"`+module+"/"+f.dir+`"`) {
			t.Errorf("users can import %s: make it internal, or add its names to test/compat", f.path)
		}
	}
}

// An exported name stays for ever, and applications need none of the harness.
func TestTheHarnessExportsNoNewName(t *testing.T) {
	t.Parallel()
	compat := document(t, "test/compat/releases_test.go")
	released := map[string]bool{}
	for _, name := range regexp.MustCompile(`\w+\.[A-Z]\w*`).FindAllString(compat, -1) {
		released[name] = true
	}
	aliases := map[string]string{}
	for _, m := range regexp.MustCompile(`(\w+) "`+module+`/(.+)"`).FindAllStringSubmatch(compat, -1) {
		aliases[m[2]] = m[1]
	}
	for _, f := range source(t) {
		for _, name := range exported(f) {
			if below(f.dir, "chaos") && !released[cmp.Or(aliases[f.dir], f.tree.Name.Name)+"."+name] {
				t.Errorf("%s exports %s, which no release has: new code goes to chaos/internal", f.path, name)
			}
		}
	}
}
