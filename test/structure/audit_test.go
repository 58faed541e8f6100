package structure

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// auditWrites returns where a file builds a store.AuditEntry, or calls Store.Record.
func auditWrites(f file) (places []string) {
	ast.Inspect(f.tree, func(n ast.Node) bool {
		found := false
		switch n := n.(type) {
		case *ast.CompositeLit:
			found = n.Type != nil && strings.HasSuffix(types.ExprString(n.Type), "store.AuditEntry")
		case *ast.CallExpr:
			found = len(n.Args) == 2 && strings.HasSuffix(types.ExprString(n.Fun), ".Record")
		}
		if found {
			places = append(places, f.fset.Position(n.Pos()).String())
		}
		return true
	})
	return places
}

func TestOnlyAdminWritesTheAuditLog(t *testing.T) {
	t.Parallel()
	inAdmin := 0
	for _, f := range source(t) {
		for _, place := range auditWrites(f) {
			if f.dir == "internal/ops/admin" {
				inAdmin++
			} else if !f.test && f.path != "internal/store/failover.go" && f.path != "internal/store/declaredlimits.go" { // these are no actions of an operator
				t.Errorf("%s writes the audit log; add the action to internal/ops/admin, so that it is the same everywhere", place)
			}
		}
	}
	if inAdmin < 20 {
		t.Errorf("found only %d entries in internal/ops/admin: the test does not recognize them", inAdmin)
	}
}
