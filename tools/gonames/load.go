package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// module is what the compiler knows about a module and about the tests of its names.
type module struct {
	path     string
	public   []*types.Package      // what other modules can import
	testName string                // the package name of the tests
	named    map[types.Object]bool // what the tests name
}

// listed is a package as "go list" prints it.
type listed struct {
	ImportPath, Name, Dir, Export     string
	GoFiles, TestGoFiles, TestImports []string
	Module                            struct{ Path string }
}

func list(dir string, args ...string) (packages []listed, err error) {
	cmd := exec.Command("go", append([]string{"list", "-json"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	for all := json.NewDecoder(bytes.NewReader(out)); all.More(); {
		var p listed
		if err := all.Decode(&p); err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

func load(dir, tests string) (*module, error) {
	all, err := list(dir, tests, "./...")
	if err != nil {
		return nil, err
	}
	var public []string
	for _, p := range all {
		if p.Name != "main" && len(p.GoFiles) > 0 && !isInternal(p.ImportPath) {
			public = append(public, p.ImportPath)
		}
	}
	files := token.NewFileSet()
	compiled, err := compile(dir, files, slices.Concat(public, all[0].TestImports))
	if err != nil {
		return nil, err
	}
	m := &module{path: all[0].Module.Path, testName: all[0].Name}
	for _, path := range public {
		p, err := compiled.Import(path)
		if err != nil {
			return nil, err
		}
		m.public = append(m.public, p)
	}
	m.named, err = namedBy(all[0], files, compiled)
	return m, err
}

func compile(dir string, files *token.FileSet, paths []string) (types.Importer, error) {
	packages, err := list(dir, append([]string{"-export", "-deps"}, paths...)...)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for _, p := range packages {
		exports[p.ImportPath] = p.Export
	}
	return importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }), nil
}

func namedBy(tests listed, files *token.FileSet, compiled types.Importer) (map[types.Object]bool, error) {
	var trees []*ast.File
	for _, name := range tests.TestGoFiles {
		tree, err := parser.ParseFile(files, filepath.Join(tests.Dir, name), nil, 0)
		if err != nil {
			return nil, err
		}
		trees = append(trees, tree)
	}
	info := types.Info{Uses: map[*ast.Ident]types.Object{}}
	if _, err := (&types.Config{Importer: compiled}).Check(tests.ImportPath, files, trees, &info); err != nil {
		return nil, err
	}
	named := map[types.Object]bool{}
	for _, o := range info.Uses {
		named[origin(o)] = true
	}
	return named, nil
}

// origin returns the same object for a field or method in all instances of a generic type.
func origin(o types.Object) types.Object {
	switch o := o.(type) {
	case *types.Func:
		return o.Origin()
	case *types.Var:
		return o.Origin()
	}
	return o
}
