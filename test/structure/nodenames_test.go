package structure

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const maxSessionNames = 70

// These rules need types, since most names are methods and fields.
func TestTheNamesOfThePartsOfANode(t *testing.T) {
	t.Parallel()
	users := usersOfParts(t)
	fset := token.NewFileSet()
	compiled := compiledImports(t, fset, users)

	t.Run("none is exported for tests alone", func(t *testing.T) {
		byProduct, byTests := map[types.Object]bool{}, map[types.Object]token.Position{}
		for _, files := range users {
			for name, object := range usesIn(t, fset, compiled, files) {
				if !object.Exported() || object.Pkg() == nil || !below(object.Pkg().Path(), module+"/"+parts) {
					continue
				}
				if at := fset.Position(name.Pos()); strings.HasSuffix(at.Filename, "_test.go") {
					byTests[object] = at
				} else {
					byProduct[object] = true
				}
			}
		}
		if len(byProduct) < 100 {
			t.Errorf("found only %d names that the product uses", len(byProduct))
		}
		for object, at := range byTests {
			if !byProduct[object] {
				t.Errorf("%s: outside of %s only tests use %s: move the test to that package", at, object.Pkg().Name(), object.Name())
			}
		}
	})

	session := testkit.Must(compiled.Import(module + "/" + sessionPkg))
	t.Run("the session has few", func(t *testing.T) {
		if names := exportedNames(session); len(names) > maxSessionNames {
			t.Errorf("it exports %d names, more than %d: %v", len(names), maxSessionNames, names)
		}
	})

	t.Run("the node is in no field of Env", func(t *testing.T) {
		node := types.NewPointer(testkit.Must(compiled.Import(module + "/node")).Scope().Lookup("Node").Type())
		for field := range session.Scope().Lookup("Env").Type().Underlying().(*types.Struct).Fields() {
			if types.AssignableTo(node, field.Type()) {
				t.Errorf("Env.%s can hold the Node: give the session a value or a function", field.Name())
			}
		}
	})
}

// usersOfParts returns the files of each folder that imports a part, without external tests.
func usersOfParts(t *testing.T) map[string][]file {
	users := map[string][]file{}
	for _, e := range edges(source(t)) {
		if e.ours && below(e.to, parts) {
			users[e.from] = nil
		}
	}
	for _, f := range source(t) {
		if _, isUser := users[f.dir]; !isUser || strings.HasSuffix(f.tree.Name.Name, "_test") {
			continue
		}
		if testkit.Must(build.Default.MatchFile("../..", f.path)) {
			users[f.dir] = append(users[f.dir], f)
		}
	}
	return users
}

// compiledImports returns an importer for node and for all that some packages import. go test has
// usually compiled them already.
func compiledImports(t *testing.T, fset *token.FileSet, users map[string][]file) types.Importer {
	paths := map[string]bool{module + "/node": true}
	for _, files := range users {
		for _, e := range edges(files) {
			if e.ours {
				e.to = module + "/" + e.to
			}
			paths[e.to] = true
		}
	}
	args := []string{"list", "-export", "-tags", "nocontainer", "-f", "{{.ImportPath}} {{.Export}}"}
	list := exec.CommandContext(t.Context(), "go", append(args, slices.Collect(maps.Keys(paths))...)...)
	list.Env, list.Stderr = append(os.Environ(), "CGO_ENABLED=0"), t.Output()
	exports := map[string]string{}
	for line := range strings.Lines(string(testkit.Must(list.Output()))) {
		pkg, export, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[pkg] = export
	}
	return importer.ForCompiler(fset, "gc", func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) })
}

// usesIn returns what the names in the files of one package refer to.
func usesIn(t *testing.T, fset *token.FileSet, imports types.Importer, files []file) map[*ast.Ident]types.Object {
	var trees []*ast.File
	for _, f := range files {
		trees = append(trees, testkit.Must(parser.ParseFile(fset, "../../"+f.path, nil, parser.SkipObjectResolution)))
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	_, err := (&types.Config{Importer: imports}).Check("checked", fset, trees, info)
	testkit.Check(t, err)
	return info.Uses
}

// exportedNames lists what a package exports, with the methods and fields of its exported types.
func exportedNames(pkg *types.Package) (names []string) {
	for _, name := range pkg.Scope().Names() {
		object := pkg.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		names = append(names, name)
		named, ok := object.Type().(*types.Named)
		if _, isType := object.(*types.TypeName); !isType || !ok {
			continue
		}
		for method := range named.Methods() {
			names = append(names, method.Name())
		}
		if s, ok := named.Underlying().(*types.Struct); ok {
			for field := range s.Fields() {
				names = append(names, field.Name())
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return !token.IsExported(name) })
}
