package structure

import (
	"bytes"
	"cmp"
	"flag"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

var update = flag.Bool("update", false, "write the comments of aliased types, and shorten the list of hidden effects")

// membersTitle begins the generated end of an alias's comment.
const membersTitle = "// It has:\n"

// go doc does not follow an alias, so the comment lists what the type has.
func TestTheCommentOfAnAliasListsItsFieldsAndMethods(t *testing.T) {
	t.Parallel()
	r, count := readReference(t), 0
	for _, f := range source(t) {
		if f.test || strings.Contains(f.path, "internal/") {
			continue
		}
		old, tree := withComments(f)
		text := string(old)
		for _, a := range slices.Backward(aliasesOf(tree)) {
			members := r.members(a.pkg, a.target)
			if members == "" || a.name == "Claim" { // the other fields of a Claim are for the node
				continue
			}
			count++
			from, to := int(a.doc.Pos()-tree.FileStart), int(a.doc.End()-tree.FileStart)
			written, _, _ := strings.Cut(text[from:to], membersTitle)
			block := "//\n//\t" + strings.ReplaceAll(members, "\n", "\n//\t")
			text = text[:from] + strings.TrimRight(written, "/\t\n") + "\n//\n" + membersTitle + block + text[to:]
		}
		if text == string(old) {
			continue
		}
		switch want := testkit.Must(format.Source([]byte(text))); {
		case bytes.Equal(want, old):
		case *update:
			testkit.Check(t, os.WriteFile("../../"+f.path, want, 0o644))
		default:
			t.Errorf("%s is out of date: run go test ./test/structure -run Alias -update", f.path)
		}
	}
	if count < 20 {
		t.Errorf("found only %d aliases", count)
	}
}

// The methods of Job only forward, so that go doc finds them.
func TestAJobDeclaresEachMethodOfItsInfo(t *testing.T) {
	t.Parallel()
	r := readReference(t)
	for _, m := range r.methods["jobrun.Info"] {
		same := func(own *ast.FuncDecl) bool { return own.Name.Name == m.Name.Name && own.Doc.Text() == m.Doc.Text() }
		if !slices.ContainsFunc(r.methods["queue.Job[In]"], same) {
			t.Errorf("queue/jobmethods.go needs %s, with the comment that it has in package jobrun", m.Name)
		}
	}
}

func withComments(f file) ([]byte, *ast.File) {
	text := testkit.Must(os.ReadFile("../../" + f.path))
	return text, testkit.Must(parser.ParseFile(token.NewFileSet(), f.path, text, parser.ParseComments|parser.SkipObjectResolution))
}

// alias is "type name = pkg.target".
type alias struct {
	name, pkg, target string
	doc               *ast.CommentGroup
}

// aliasesOf returns the exported aliases of a file.
func aliasesOf(tree *ast.File) (all []alias) {
	var outer *ast.CommentGroup
	for node := range ast.Preorder(tree) {
		switch n := node.(type) {
		case *ast.GenDecl:
			outer = n.Doc
		case *ast.TypeSpec:
			doc := n.Doc
			if doc == nil {
				doc = outer
			}
			target, ok := n.Type.(*ast.SelectorExpr)
			if ok && n.Assign.IsValid() && n.Name.IsExported() && doc != nil {
				all = append(all, alias{n.Name.Name, types.ExprString(target.X), target.Sel.Name, doc})
			}
		}
	}
	return all
}

// reference has the declarations of the libraries, by names such as "jobrun.Info".
type reference struct {
	types   map[string]ast.Expr
	methods map[string][]*ast.FuncDecl
	public  map[string]string // the name of its alias
}

func readReference(t *testing.T) reference {
	r := reference{map[string]ast.Expr{}, map[string][]*ast.FuncDecl{}, map[string]string{}}
	for _, f := range source(t) {
		if top, _, _ := strings.Cut(f.dir, "/"); f.test || top != "internal" && top != "queue" && top != "node" {
			continue
		}
		_, tree := withComments(f)
		prefix := path.Base(f.dir) + "."
		for node := range ast.Preorder(tree) {
			switch n := node.(type) {
			case *ast.TypeSpec:
				r.types[prefix+n.Name.Name] = n.Type
			case *ast.FuncDecl:
				if n.Recv != nil && n.Name.IsExported() {
					owner := prefix + strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*")
					r.methods[owner] = append(r.methods[owner], n)
				}
			}
		}
		if !strings.Contains(f.path, "internal/") {
			for _, a := range aliasesOf(tree) {
				r.public[a.pkg+"."+a.target] = a.name
			}
		}
	}
	return r
}

// members returns the exported fields of a type, aligned as in a struct, and then its methods.
func (r reference) members(pkg, name string) string {
	const before, after = "package p\n\ntype _ struct {\n", "}\n"
	text := string(testkit.Must(format.Source([]byte(before + r.fields(pkg, name) + after))))
	text = strings.ReplaceAll("\n"+text[len(before):len(text)-len(after)], "\n\t", "\n")
	for _, m := range r.methods[pkg+"."+name] {
		text += "\nfunc " + m.Name.Name + r.publicNames(pkg, strings.TrimPrefix(types.ExprString(m.Type), "func"))
	}
	return strings.TrimSpace(text)
}

// fields returns the lines of a struct's exported fields, also of those that it embeds.
func (r reference) fields(pkg, name string) (text string) {
	s, ok := r.types[pkg+"."+name].(*ast.StructType)
	if !ok {
		return ""
	}
	for _, f := range s.Fields.List {
		if f.Names == nil {
			text += r.fields(pkg, types.ExprString(f.Type))
		}
		var names []string
		for _, n := range f.Names {
			if n.IsExported() {
				names = append(names, n.Name)
			}
		}
		if names == nil {
			continue
		}
		for line := range strings.Lines(f.Doc.Text()) {
			text += "// " + line
		}
		text += strings.Join(names, ", ") + " " + r.publicNames(pkg, types.ExprString(f.Type))
		if f.Comment != nil {
			text += " " + f.Comment.List[0].Text
		}
		text += "\n"
	}
	return text
}

var typeName = regexp.MustCompile(`[\w.]+`)

// publicNames replaces the internal names in a type by those of their aliases.
func (r reference) publicNames(pkg, text string) string {
	return typeName.ReplaceAllStringFunc(text, func(name string) string {
		return cmp.Or(r.public[pkg+"."+name], r.public[name], name)
	})
}
