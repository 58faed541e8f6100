package structure

import (
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"testing"
)

// refusedWhenFull matches the methods of go-redis that a Redis above maxmemory refuses.
var refusedWhenFull = regexp.MustCompile(`^(Tx(Pipeline|Pipelined)|M?Set(NX|XX|Ex|Args|Range|Bit)?|Get(Set|Ex)|Append|Copy|(Incr|Decr)(By|ByFloat)?|` +
	`HM?Set(NX)?|HIncrBy(Float)?|[LR]PushX?|LSet|LInsert\w*|B?LMove|B?RPopLPush|SAdd|ZAdd\w*|ZIncrBy|[SZ]\w+Store|XAdd|PFAdd)$`)

// mayBeRefused has the functions whose plain writes may fail on a full Redis, with the reason.
var mayBeRefused = map[string]string{
	"internal/store.ForceTx":                    "it repeats the writes behind an opener",
	"internal/store.AdmitQueue":                 "it comes before an enqueue, which is refused too",
	"internal/store.CheckRights":                "the first heartbeat writes the same key",
	"internal/store/logstore.KeepLog":           "only tests and chaos runs keep a log",
	"internal/store/bulkstore.lockFlow":         "it comes before a revival, which is refused too",
	"internal/store/historystore.foldInto":      "the history catches up later",
	"internal/store/historystore.sendLongest":   "its caller runs it inside Force",
	"internal/store.PrepareFlow":                "no flow starts",
	"internal/ops/notifier.callMonitor":         "a cluster that refuses all jobs must not look alive",
	"internal/redis/rediscluster.send":          "it passes on the transaction of its caller",
	"internal/store/sender.sendAndWaitReplicas": "it belongs to an enqueue",
}

// plainWrites returns the place of each such call outside of Force and ForceTx, by function.
func plainWrites(f file) map[string]string {
	found := map[string]string{}
	for _, decl := range f.tree.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}
		ast.Inspect(fn, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			method, ok := call.Fun.(*ast.SelectorExpr)
			if ok && refusedWhenFull.MatchString(method.Sel.Name) && isRedis(method.X) {
				found[f.dir+"."+fn.Name.Name] = f.fset.Position(call.Pos()).String()
			}
			return !ok || method.Sel.Name != "Force" && method.Sel.Name != "ForceTx"
		})
	}
	return found
}

// isRedis recognizes a client or a pipeline by its usual names.
func isRedis(e ast.Expr) bool {
	if call, ok := e.(*ast.CallExpr); ok && len(call.Args) == 1 { // as in rediscluster.Whole(c.Redis)
		e = call.Args[0]
	}
	if field, ok := e.(*ast.SelectorExpr); ok {
		e = field.Sel
	}
	name, ok := e.(*ast.Ident)
	return ok && slices.Contains([]string{"Redis", "rdb", "client", "conn", "pipe", "tx"}, name.Name)
}

// Running jobs is what empties a full Redis, so nodes and operators must be able to work on one.
// The test of the scripts' headers in internal/store has the same rule for Lua.
func TestWritesWorkOnAFullRedis(t *testing.T) {
	t.Parallel()
	found := map[string]string{}
	for _, f := range source(t) {
		if !f.test && !below(f.dir, "chaos") && !below(f.dir, "tools") && !below(f.dir, "test") && !below(f.dir, "internal/lab") {
			maps.Copy(found, plainWrites(f))
		}
	}
	for name, at := range found {
		if mayBeRefused[name] == "" {
			t.Errorf("%s: a full Redis refuses this write of %s; send it with Store.Force, or give a reason in mayBeRefused", at, name)
		}
	}
	for name := range mayBeRefused {
		if found[name] == "" {
			t.Errorf("mayBeRefused has %s, which has no plain write", name)
		}
	}
}
