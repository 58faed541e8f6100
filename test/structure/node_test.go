package structure

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	parts      = "node/internal"
	sessionPkg = parts + "/session"
	apiPkg     = parts + "/api"

	maxNodeLines    = 1950 // of code
	maxEnvFunctions = 5
)

// partLayers lists the parts of a node from the bottom to the top. A part imports only those of
// lower layers. The package node is above all of them.
var partLayers = []string{
	"loglimit waits web fleet lifecycle putoff faulty",
	"conns handlers api",
	"breaker dataloss errorhook gossip metrics pacing releases slots statedir supervisor",
	"session alerts",
}

// partLayer returns the layer of a package, or -1 if it is no listed part.
func partLayer(pkg string) int {
	return slices.IndexFunc(partLayers, func(names string) bool {
		return path.Dir(pkg) == parts && slices.Contains(strings.Fields(names), path.Base(pkg))
	})
}

// brokenPartImport says which rule of the parts an import breaks, or nothing.
func brokenPartImport(e edge) string {
	switch {
	case !e.ours || e.from == e.to:
	case e.to == sessionPkg && e.from != "node":
		return fmt.Sprintf("%s: only node may import the session", e.at)
	case e.from == apiPkg && e.test && e.to == "node": // the calls of pull workers need a whole node to answer them
	case below(e.from, parts) && e.to == "node":
		return fmt.Sprintf("%s: a part gets values and functions, never Config or Node", e.at)
	case below(e.from, parts) && below(e.to, parts) && !e.test && partLayer(e.to) >= partLayer(e.from):
		return fmt.Sprintf("%s: %s may import only parts of lower layers, not %s", e.at, e.from, e.to)
	}
	return ""
}

func TestThePartsOfANodeImportOneWay(t *testing.T) {
	t.Parallel()
	for _, e := range edges(source(t)) {
		if words := brokenPartImport(e); words != "" {
			t.Error(words)
		}
	}
}

func TestEachPartHasALayerACommentAndTests(t *testing.T) {
	t.Parallel()
	hasComment, hasTests := map[string]bool{}, map[string]bool{}
	for _, f := range source(t) {
		if below(f.dir, parts) {
			_, tree := withComments(f)
			hasComment[f.dir] = hasComment[f.dir] || strings.HasPrefix(tree.Doc.Text(), "Package "+path.Base(f.dir)+" ")
			hasTests[f.dir] = hasTests[f.dir] || f.test
		}
	}
	for _, pkg := range slices.Sorted(maps.Keys(hasTests)) {
		if partLayer(pkg) < 0 {
			t.Errorf("%s has no layer; give it one in partLayers", pkg)
		}
		if !hasComment[pkg] {
			t.Errorf("%s has no package comment that says its job", pkg)
		}
		if !hasTests[pkg] {
			t.Errorf("%s has no tests of its own", pkg)
		}
	}
}

func TestThePackageNodeStaysSmall(t *testing.T) {
	t.Parallel()
	lines := 0
	for _, f := range source(t) {
		if f.dir == "node" && !f.test {
			lines += f.lines
		}
	}
	if lines > maxNodeLines {
		t.Errorf("node has %d lines of code, more than %d: it is the API and the wiring, and a mechanism belongs in %s", lines, maxNodeLines, parts)
	}
}

func TestNodeAndSessionKeepToTheirJobs(t *testing.T) {
	t.Parallel()
	for _, f := range source(t) {
		for _, words := range brokenInNode(f) {
			t.Error(words)
		}
	}
}

// brokenInNode says which rules a file of node or of the session breaks.
func brokenInNode(f file) (found []string) {
	rule := map[string]func(ast.Node) string{"node": brokenWiring, sessionPkg: brokenSession}[f.dir]
	if rule == nil || f.test {
		return nil
	}
	called := map[ast.Node]bool{}
	for n := range ast.Preorder(f.tree) {
		if call, ok := n.(*ast.CallExpr); ok {
			called[call.Fun] = true
		}
		words := rule(n)
		if use, ok := n.(*ast.SelectorExpr); ok && isBackPointer(use.X) && !called[n] {
			words = "call a method of the session, or give the type what it uses as a field"
		}
		if words != "" {
			found = append(found, fmt.Sprintf("%s: %s", f.fset.Position(n.Pos()), words))
		}
	}
	return found
}

// isBackPointer reports an expression such as f.session.
func isBackPointer(e ast.Expr) bool {
	field, ok := e.(*ast.SelectorExpr)
	return ok && field.Sel.Name == "session"
}

// brokenWiring has the rules of the package node.
func brokenWiring(n ast.Node) string {
	switch n := n.(type) {
	case *ast.TypeSpec:
		if n.Assign != token.NoPos && n.Name.IsExported() {
			return "an alias hides its fields from go doc: declare the type here, and convert"
		}
	case *ast.StructType:
		if hasField(n, "Node") {
			return "a type that has the Node can use all of it, and cannot be tested without it"
		}
	case *ast.SelectorExpr:
		switch name := types.ExprString(n); {
		case name == "jobrun.Fetch":
			return "requests for jobs belong in " + sessionPkg
		case strings.HasPrefix(name, "prometheus.New"), strings.HasPrefix(name, "prometheus.MustNew"), strings.HasPrefix(name, "promauto."):
			return "metrics are declared in " + parts + "/metrics"
		}
	}
	return ""
}

// brokenSession has the rules of the package session.
func brokenSession(n ast.Node) string {
	switch n := n.(type) {
	case *ast.StructType:
		if hasField(n, "Runner") {
			return "a type that has the Runner can use all of it: give it what it uses as fields"
		}
		if slices.ContainsFunc(n.Fields.List, func(f *ast.Field) bool { return f.Names == nil && isType(f, "Session") }) {
			return "an embedded Session hides what the type uses: give it that as fields"
		}
	case *ast.TypeSpec:
		if env, ok := n.Type.(*ast.StructType); ok && n.Name.Name == "Env" && countFunctions(env) > maxEnvFunctions {
			return fmt.Sprintf("Env has more than %d functions, each of which leads back into the node", maxEnvFunctions)
		}
	}
	return ""
}

func isType(f *ast.Field, name string) bool {
	return strings.TrimPrefix(types.ExprString(f.Type), "*") == name
}

func hasField(s *ast.StructType, typeName string) bool {
	return slices.ContainsFunc(s.Fields.List, func(f *ast.Field) bool { return isType(f, typeName) })
}

func countFunctions(s *ast.StructType) (n int) {
	for _, f := range s.Fields.List {
		if _, ok := f.Type.(*ast.FuncType); ok {
			n += len(f.Names)
		}
	}
	return n
}

func TestTheRulesOfNodeCanBreak(t *testing.T) {
	t.Parallel()
	imports := func(pkg string) string { return fmt.Sprintf("import %q", module+"/"+pkg) }
	for name, tt := range map[string]struct{ path, text, want string }{
		"a type points back to the node":    {"node/a.go", "type a struct{ n *Node }", "has the Node"},
		"a test may do that":                {"node/a_test.go", "type a struct{ n *Node }", ""},
		"a public alias":                    {"node/a.go", "type Status = session.Status", "an alias"},
		"node asks for jobs":                {"node/a.go", "var a = jobrun.Fetch{}", "requests for jobs"},
		"node declares a metric":            {"node/a.go", "var a = prometheus.NewGauge(o)", "metrics are declared"},
		"a chain through the session":       {sessionPkg + "/a.go", "var a = f.session.env.Pool.Workers()", "call a method"},
		"a method of the session":           {sessionPkg + "/a.go", "var a = f.session.mayClaim()", ""},
		"a type points back to the runner":  {sessionPkg + "/a.go", "type a struct{ r *Runner }", "has the Runner"},
		"a type embeds the session":         {sessionPkg + "/a.go", "type a struct{ *Session }", "embedded Session"},
		"Env has six functions":             {sessionPkg + "/a.go", "type Env struct{ A, B, C, D, E, F func() }", "more than 5"},
		"a part imports the session":        {parts + "/slots/a_test.go", imports(sessionPkg), "only node"},
		"the test of a part imports node":   {parts + "/slots/a_test.go", imports("node"), "never Config or Node"},
		"a part imports one of its layer":   {parts + "/slots/a.go", imports(parts + "/pacing"), "lower layers"},
		"a part imports one that is below":  {parts + "/slots/a.go", imports(parts + "/waits"), ""},
		"the API may not reach the session": {apiPkg + "/a.go", imports(sessionPkg), "only node"},
		"the tests of the API start a node": {apiPkg + "/a_test.go", imports("node"), ""},
		"the API itself does not know it":   {apiPkg + "/a.go", imports("node"), "never Config or Node"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, err := parse(tt.path, []byte("package a\n"+tt.text))
			if err != nil {
				t.Fatal(err)
			}
			got := strings.Join(brokenInNode(f), "\n")
			for _, e := range edges([]file{f}) {
				got += brokenPartImport(e)
			}
			if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("says %q, want %q", got, tt.want)
			}
		})
	}
}
