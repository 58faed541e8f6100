package structure

import (
	"go/ast"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// commandsOf returns the places at which a file uses the connection to Redis, a key or a script.
func commandsOf(f file) (places []string) {
	for node := range ast.Preorder(f.tree) {
		e, ok := node.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		name := e.Sel.Name
		owner, _ := e.X.(*ast.Ident)
		isMapsKeys := owner != nil && owner.Name == "maps"
		isCommand := slices.Contains([]string{"Redis", "Keys", "Key", "Pipeline", "Force"}, name) || strings.HasSuffix(name, "Script")
		if isCommand && !isMapsKeys {
			places = append(places, f.fset.Position(e.Pos()).String())
		}
	}
	return places
}

func TestPackageQueueSendsNoCommandItself(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]int{"c.store.Redis.Ping(ctx)": 1, `s.Keys.Of(q, "meta")`: 1, "store.CancelScript": 1, "maps.Keys(m)": 0} {
		if got := commandsOf(testkit.Must(parse("queue/a.go", []byte("package queue\nvar _ = "+code)))); len(got) != want {
			t.Errorf("%s: found %v, want %d", code, got, want)
		}
	}
	for _, f := range source(t) {
		if f.dir == "queue" && !f.test {
			for _, at := range commandsOf(f) {
				t.Errorf("%s: package queue names no key or script; put this call into a package below internal/store", at)
			}
		}
	}
}

// Each method of Client is a promise to users, so there are few, and the manual shows each.
func TestTheManualShowsEachMethodOfAClient(t *testing.T) {
	t.Parallel()
	page := string(testkit.Must(os.ReadFile("../../docs/reference/go.md")))
	methods := readReference(t).methods["queue.Client"]
	if len(methods) == 0 || len(methods) > 50 {
		t.Errorf("queue.Client has %d methods, want 1 to 50; a call that only Kelpie needs belongs in queue/controls.go", len(methods))
	}
	for _, m := range methods {
		if !strings.Contains(page, "`"+m.Name.Name+"`") {
			t.Errorf("docs/reference/go.md does not show Client.%s", m.Name)
		}
	}
}

// A field of a function type would let a higher package plug its code into the store, past the rules for imports.
func TestTheStoreCallsNoHigherPackage(t *testing.T) {
	t.Parallel()
	for _, field := range readReference(t).types["store.Store"].(*ast.StructType).Fields.List {
		if _, isFunction := field.Type.(*ast.FuncType); isFunction {
			t.Errorf("Store.%s has a function type", field.Names[0])
		}
	}
}
