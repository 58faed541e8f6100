package structure

import (
	"go/ast"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// An option of a job's header is a space, a letter and a value. Code that writes one has a text such as " g" with the
// value after it, or a format such as " g%s". A unit, as in n + " s", has nothing after it.
var (
	optionStart  = regexp.MustCompile(`(^|\n| c) [A-Za-z]$`)
	optionFormat = regexp.MustCompile(`^ [A-Za-z]%[dsv]`)
	optionLetter = regexp.MustCompile(`^opt[A-Z]`)
)

// spelledOptions returns the places at which a file spells an option of the header.
func spelledOptions(f file) (places []string) {
	check := func(pattern *regexp.Regexp, e ast.Expr) {
		if sum, ok := e.(*ast.BinaryExpr); ok {
			e = sum.Y // the last part of a sum
		}
		if literal, ok := e.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			if text, _ := strconv.Unquote(literal.Value); pattern.MatchString(text) {
				places = append(places, f.fset.Position(e.Pos()).String())
			}
		}
	}
	ast.Inspect(f.tree, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			check(optionFormat, n)
		case *ast.BinaryExpr:
			check(optionStart, n.X)
		case *ast.CallExpr:
			for i, arg := range n.Args {
				if _, isSum := arg.(*ast.BinaryExpr); !isSum && (i < len(n.Args)-1 || n.Ellipsis.IsValid()) {
					check(optionStart, arg)
				}
			}
		case *ast.Ident:
			if f.dir == "internal/jobdata" && optionLetter.MatchString(n.Name) {
				places = append(places, f.fset.Position(n.Pos()).String())
			}
		}
		return true
	})
	return places
}

func TestOnlyJobdataSpellsTheJobHeader(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]int{
		`terms + " p" + parent`: 1, `append(b, " g"...)`: 1, `fmt.Sprint(" l", ms)`: 1, `fmt.Sprintf(" u%s", key)`: 1,
		`"\n c k" + digest`: 1, `digits(n) + " s"`: 0, `"limit " + name + " N"`: 0,
	} {
		f, err := parse("queue/a.go", []byte("package queue\nvar _ = "+code))
		if got := spelledOptions(f); err != nil || len(got) != want {
			t.Errorf("%s: found %v, %v; want %d places", code, got, err, want)
		}
	}
	for _, f := range source(t) {
		isJudge := below(f.dir, "chaos") // it must share no code with what it judges
		if f.test || isJudge || strings.HasPrefix(f.path, "internal/jobdata/header") {
			continue
		}
		for _, place := range spelledOptions(f) {
			t.Errorf("%s: this looks like an option of a job's header; use a function of internal/jobdata/headerwrite.go", place)
		}
	}
}
