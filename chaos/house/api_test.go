package house

import (
	"go/ast"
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
	compat := document(t, "internal/compat/releases_test.go")
	for _, f := range source(t) {
		if len(exported(f)) > 0 && !strings.Contains(compat, `"`+module+"/"+f.dir+`"`) {
			t.Errorf("users can import %s: make it internal, or add its names to internal/compat", f.path)
		}
	}
}

// An exported name stays for ever, and applications need none of the harness.
func TestTheHarnessExportsNoNewName(t *testing.T) {
	t.Parallel()
	const released = 512
	seen := map[string]bool{} // files for different systems declare the same names
	for _, f := range source(t) {
		for _, name := range exported(f) {
			if below(f.dir, "chaos") {
				seen[f.dir+"."+name] = true
			}
		}
	}
	if count := len(seen); count != released {
		t.Errorf("chaos exports %d names, want the %d of release 1.5: new code goes to chaos/internal", count, released)
	}
}
