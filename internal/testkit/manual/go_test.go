package manual

import (
	"fmt"
	"go/ast"
	"go/doc/comment"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// A sample may use these packages without an import, and these variables without a declaration.
var (
	samplePackages = strings.Fields(`cmp context database/sql encoding/json errors fmt io log log/slog net/http os os/signal strconv strings syscall testing time
		./node ./node/dashboard ./node/webhook ./queue ./queue/flow ./queue/outbox ./queue/queuetest`)
	sampleVariables = "ctx context.Context, client *queue.Client, n *node.Node, j *queue.Job[json.RawMessage], db *sql.DB, tx *sql.Tx, t *testing.T, id string, err error"
)

// The Go blocks of a page are one package. A block has declarations, or statements as in a function
// that returns an error. A whole program stands alone, and so does a part of a Go file of the repository.
func TestGoSamplesCompile(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	compact := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	var source strings.Builder
	eachFile(t, func(name string) {
		if path.Ext(name) == ".go" && (strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "examples/")) {
			source.WriteString(compact(Read(t, name).Text) + " ")
		}
	})
	c := newCompiler(t)
	for _, p := range Pages(t) {
		t.Run(path.Base(p.Path), func(t *testing.T) {
			var parts []string
			for _, b := range p.Blocks("go") {
				if strings.HasPrefix(b.Code, "package ") || strings.Contains(b.Code, "\npackage main\n") {
					c.check(t, true, b.Code)
				} else if !strings.Contains(source.String(), compact(b.Code)) {
					parts = append(parts, c.asFile(b.Code))
				}
			}
			c.check(t, false, parts...)
		})
	}
}

func TestThePackageCommentsOfNodeAndQueueBeginWithAProgram(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	compiler := newCompiler(t)
	for _, name := range []string{"node/doc.go", "queue/doc.go"} {
		file := testkit.Must(parser.ParseFile(token.NewFileSet(), "", Read(t, name).Text, parser.ParseComments))
		blocks := new(comment.Parser).Parse(file.Doc.Text()).Content
		first := slices.IndexFunc(blocks, func(b comment.Block) bool { _, isCode := b.(*comment.Code); return isCode })
		if first < 0 {
			t.Fatalf("the comment in %s has no code", name)
		}
		compiler.check(t, true, blocks[first].(*comment.Code).Text)
	}
}

type compiler struct {
	fset     *token.FileSet
	importer types.Importer
	imports  string
}

func newCompiler(t *testing.T) *compiler {
	list := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.DepOnly}} {{.Export}}")
	for _, name := range samplePackages { // by their import paths, since Top may have only the manual of the last release
		list.Args = append(list.Args, strings.Replace(name, "./", "github.com/kelpiehq/kelpie/", 1))
	}
	list.Dir, list.Stderr = Top(t), os.Stderr
	c, exports := &compiler{fset: token.NewFileSet()}, map[string]string{}
	for line := range strings.Lines(string(testkit.Must(list.Output()))) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 3)
		if exports[fields[0]] = fields[2]; fields[1] == "false" {
			c.imports += fmt.Sprintf("import %q; ", fields[0])
		}
	}
	c.importer = importer.ForCompiler(c.fset, "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) })
	return c
}

func (c *compiler) asFile(code string) string {
	head := "package sample; " + c.imports
	if _, err := parser.ParseFile(c.fset, "", head+code, 0); err == nil {
		return head + code
	}
	return head + "func _(" + sampleVariables + ") error { {" + code + "}; return nil }"
}

// check reports type errors. Only a whole program must use its imports and variables, and give each
// function a body. So a page can declare the application's functions in a block within <!-- -->.
func (c *compiler) check(t *testing.T, whole bool, files ...string) {
	var trees []*ast.File
	for i, code := range files {
		tree, err := parser.ParseFile(c.fset, fmt.Sprint("sample ", i+1), code, 0)
		if err != nil {
			t.Fatalf("%v\n%s", err, strings.Replace(code, c.imports, "", 1))
		}
		trees = append(trees, tree)
	}
	config := types.Config{Importer: c.importer, Error: func(err error) {
		if whole || !strings.Contains(err.Error(), "and not used") && !strings.Contains(err.Error(), "missing function body") {
			t.Error(err)
		}
	}}
	_, _ = config.Check("sample", c.fset, trees, nil)
}
