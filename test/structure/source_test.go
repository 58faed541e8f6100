package structure

import (
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// module is the prefix of our own import paths.
const module = "github.com/kelpiehq/kelpie"

// file is one Go file of the repository.
type file struct {
	path  string // slash-separated, from the top
	dir   string // of path, which is the package's path within the module
	test  bool
	lines int // that contain code: comments and empty lines do not count
	fset  *token.FileSet
	tree  *ast.File
}

// edge is one import.
type edge struct {
	from string // package within the module, as "node/webhook"
	to   string // the same for ours, else a whole import path
	ours bool
	test bool   // only a test imports it
	at   string // where
}

// source parses every Go file below the top of the repository.
func source(t *testing.T) []file {
	t.Helper()
	files, err := parseAll()
	if err != nil {
		t.Fatal(err)
	}
	if len(files) == 0 {
		t.Fatal("found no Go file at all")
	}
	return files
}

var parseAll = sync.OnceValues(func() ([]file, error) {
	var files []file
	top := os.DirFS(filepath.Join("..", ".."))
	err := fs.WalkDir(top, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata"):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, ".go"):
			return nil
		}
		text, err := fs.ReadFile(top, name)
		if err != nil {
			return err
		}
		f, err := parse(name, text)
		files = append(files, f)
		return err
	})
	return files, err
})

func parse(name string, text []byte) (file, error) {
	f := file{path: name, dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go"), fset: token.NewFileSet()}
	f.lines = codeLines(text)
	var err error
	f.tree, err = parser.ParseFile(f.fset, name, text, parser.SkipObjectResolution)
	return f, err
}

// codeLines counts the lines on which a token stands, including each line of a string that spans several.
func codeLines(text []byte) (count int) {
	source := token.NewFileSet().AddFile("", -1, len(text))
	var s scanner.Scanner
	s.Init(source, text, nil, 0)
	for counted := 0; ; {
		pos, kind, literal := s.Scan()
		switch kind {
		case token.EOF:
			return count
		case token.SEMICOLON: // the scanner inserts one at the end of a line
			continue
		}
		first := source.Line(pos)
		last := first + strings.Count(literal, "\n")
		count += last - max(first-1, counted)
		counted = last
	}
}

func edges(files []file) []edge {
	var found []edge
	for _, f := range files {
		for _, spec := range f.tree.Imports {
			to, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				continue // the parser has accepted it
			}
			e := edge{from: f.dir, to: to, test: f.test, at: f.fset.Position(spec.Pos()).String()}
			if within, ok := strings.CutPrefix(to, module+"/"); ok {
				e.to, e.ours = within, true
			}
			found = append(found, e)
		}
	}
	return found
}

// below reports whether pkg is parent or lies below it.
func below(pkg, parent string) bool { return pkg == parent || strings.HasPrefix(pkg, parent+"/") }
