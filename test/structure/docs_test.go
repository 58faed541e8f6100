package structure

import (
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func document(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestAsynqGuideShowsTestedCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/migrate/asynq.md", "tools/asynq-mover/guide_test.go")
}

func TestSchedulesPageShowsTestedCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/guides/schedules.md", "node/nightly_test.go", "examples/service/reload_test.go")
}

func TestGoGuideShowsTestedCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/reference/go.md", "examples/service/main.go", "examples/service/reload_test.go",
		"examples/shop/main.go", "examples/shop/jobs.go", "examples/shop/orders.go", "examples/shop/web.go", "examples/shop/shop_test.go")
}

// showsTestedCode checks that the Go blocks of a page are parts of files that tests run.
func showsTestedCode(t *testing.T, page string, files ...string) {
	t.Helper()
	compact := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	tested := ""
	for _, name := range files {
		tested += compact(document(t, name)) + " "
	}
	for _, block := range strings.Split(document(t, page), "```go\n")[1:] {
		if code, _, _ := strings.Cut(block, "```"); !strings.Contains(tested, compact(code)) {
			t.Errorf("this block of %s is not in %v:\n%s", page, files, code)
		}
	}
}

func TestTheArchitectureNamesEachPartOfANodeAndOnlyPathsThatExist(t *testing.T) {
	t.Parallel()
	page := document(t, "ARCHITECTURE.md")
	for part := range strings.FieldsSeq(strings.Join(partLayers, " ")) {
		if !strings.Contains(page, "\n    "+part+" ") {
			t.Errorf("the tree of node lacks %s", part)
		}
	}
	paths := regexp.MustCompile("`((?:chaos|clients|cluster|cmd|deploy|internal|node|queue|sweeper|test|tools)/[a-z0-9_./-]+)`").FindAllStringSubmatch(page, -1)
	if len(paths) < 20 {
		t.Errorf("found only %d paths", len(paths))
	}
	for _, path := range paths {
		if _, err := os.Stat("../../" + path[1]); err != nil {
			t.Errorf("ARCHITECTURE.md names %s, which does not exist", path[1])
		}
	}
}

var (
	caseRow  = regexp.MustCompile(`(?m)^\| (C\d{3}) \| [^|]+ \| ([^|]+) \|$`)
	caseTest = regexp.MustCompile(`C\d{3}`)
	testName = regexp.MustCompile("`(Test\\w+)`")
	script   = regexp.MustCompile("`([a-z0-9_-]+\\.txtar)`")
	staged   = regexp.MustCompile("scenario `([a-z0-9-]+)`")
)

// scenarios returns the cases that each scenario of chaos runs stands for, as
// its source has them: this package imports nothing of ours.
func scenarios(t *testing.T) map[string][]string {
	t.Helper()
	all := map[string][]string{}
	for _, f := range source(t) {
		if f.dir != "chaos/scenario" || f.test {
			continue
		}
		ast.Inspect(f.tree, func(n ast.Node) bool {
			name, cases := "", []string{}
			lit, ok := n.(*ast.CompositeLit)
			if !ok {
				return true
			}
			for _, e := range lit.Elts {
				kv, ok := e.(*ast.KeyValueExpr)
				if !ok {
					continue
				}
				key := fmt.Sprint(kv.Key)
				switch value := kv.Value.(type) {
				case *ast.BasicLit:
					if key == "Name" {
						name = strings.Trim(value.Value, `"`)
					}
				case *ast.CompositeLit:
					for _, c := range value.Elts {
						if l, ok := c.(*ast.BasicLit); ok && key == "Cases" {
							cases = append(cases, strings.Trim(l.Value, `"`))
						}
					}
				}
			}
			if name != "" {
				all[name] = cases
			}
			return true
		})
	}
	return all
}

func TestScenariosAndCasesNameEachOther(t *testing.T) {
	t.Parallel()
	all, named := scenarios(t), map[string]bool{}
	if len(all) < 20 {
		t.Fatalf("read %d scenarios only", len(all))
	}
	for _, row := range caseRow.FindAllStringSubmatch(document(t, "chaos/cases.md"), -1) {
		for _, m := range staged.FindAllStringSubmatch(row[2], -1) {
			named[m[1]+" "+row[1]] = true
			if !slices.Contains(all[m[1]], row[1]) {
				t.Errorf("%s: names the scenario %s, which is not there or does not name the case", row[1], m[1])
			}
		}
	}
	for name, cases := range all {
		for _, id := range cases {
			if !named[name+" "+id] {
				t.Errorf("scenario %s stands for %s, but chaos/cases.md does not name it there", name, id)
			}
		}
	}
}

// Each case in chaos/cases.md names tests that exist, or a reason; each test that
// names a case stands there.
func TestCasesAreListed(t *testing.T) {
	t.Parallel()
	tests := map[string]bool{} // names of test functions
	ids := map[string]string{} // case -> a test that names it
	for _, f := range source(t) {
		if !f.test {
			continue
		}
		for _, d := range f.tree.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && strings.HasPrefix(fn.Name.Name, "Test") {
				tests[fn.Name.Name] = true
				for _, id := range caseTest.FindAllString(fn.Doc.Text(), -1) {
					ids[id] = f.path + " " + fn.Name.Name
				}
			}
		}
	}
	listed := map[string]bool{}
	for _, row := range caseRow.FindAllStringSubmatch(document(t, "chaos/cases.md"), -1) {
		id, by := row[1], row[2]
		if listed[id] {
			t.Errorf("%s: listed twice", id)
		}
		listed[id] = true
		for _, m := range testName.FindAllStringSubmatch(by, -1) {
			if !tests[m[1]] {
				t.Errorf("%s: names the test %s, which is not there", id, m[1])
			}
		}
		for _, m := range script.FindAllStringSubmatch(by, -1) {
			text, err := os.ReadFile(filepath.Join("..", "..", "cmd/kelpie/testdata", m[1]))
			if err != nil {
				t.Errorf("%s: names the script %s, which is not there", id, m[1])
			} else if !strings.Contains(string(text), id) {
				t.Errorf("%s: names the script %s, which says nothing of it", id, m[1])
			}
		}
		if !testName.MatchString(by) && !script.MatchString(by) && !staged.MatchString(by) && len(by) < 20 {
			t.Errorf("%s: neither a test nor a reason", id)
		}
	}
	for id, at := range ids {
		if !listed[id] {
			t.Errorf("%s: tested by %s, but chaos/cases.md does not list it", id, at)
		}
	}
	for _, id := range wanted {
		if !listed[id] {
			t.Errorf("%s: belongs to a kind that must be handled, but chaos/cases.md does not list it", id)
		}
	}
}

// wanted are the cases of the kinds that are to be impossible here: crashes
// between two steps, orphans, duplicates, deploys, unknown results, attempts,
// clocks, schedules, bulk actions, payloads, handlers, pause and limits, a sick Redis, gossip,
// the leader's lock, webhooks, the command line and units.
var wanted = strings.Fields(`
	C001 C002 C004 C006
	C007 C008 C010
	C012 C013 C015 C016 C018 C020
	C021 C022 C024 C026 C027
	C029 C030 C032 C034
	C035 C037 C038 C039 C040 C042
	C043 C044 C046 C048 C049 C050 C052
	C053 C054 C056 C058 C060 C061 C063 C064 C065 C066 C068 C070 C071
	C072 C073 C075 C077 C078
	C079 C081 C082 C083 C084 C085 C087
	C089 C090 C092 C094 C096 C097
	C098 C100 C101 C102 C103 C104 C106 C107
	C119 C120 C122 C123 C125 C126 C128 C129 C131 C133 C134
	C135 C137 C138 C140 C142 C143 C145 C146 C147
	C148 C149 C151 C153 C154
	C156 C158 C160 C161 C163 C164 C166
	C186 C188 C190
	C191 C193 C195 C196`)
