package outboxtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// bug is code that is put before a line of queue/outbox. It runs only if KELPIE_TEST_BUG has its
// name, so one build has all bugs.
type bug struct {
	name, foundBy      string
	file, before, code string
}

var bugs = []bug{
	{"delete before the enqueue", "redis-full", "pass.go", "go r.send(",
		"if q.readAt != 0 { r.table.remove(ctx, r.db, s.keys) }"},
	{"receipts shortened before the delete", "failed-delete", "pass.go", "deleted, err := r.table.remove(",
		"for name, uuids := range receipts { store.Of(r.client).ShortenReceipts(ctx, name, uuids) }"},
	{"a cursor", "late-commit", "rows.go", "if len(s.skipped) > 0 {",
		`where += fmt.Sprint(" AND seq > ", lastSeq)`},
	{"delete by seq alone", "reused-seq", "rows.go", "n, err := db.exec(",
		`text, _, _ = strings.Cut(text, " AND uuid"); q.args = nil`},
	{"delete after an unknown outcome", "lost-command", "pass.go", "if !row.Done {",
		"row.Done = row.Done || queue.IsUnknown(s.err)"},
	{"no receipt for a refused unique job", "refused-unique", "relay.go", "o.Name, o.Poll = ",
		"dropRefusedReceipts()"},
	{"a receipt for a row of a full queue", "queue-full", "relay.go", "o.Name, o.Poll = ",
		"keepAllReceipts()"},
	{"age taken after the read", "paused-relay", "pass.go", "go r.send(",
		"q.readAt, _ = store.Of(r.client).ClockOf(name).Recent()"},
	{"a bad row blocks", "many-bad-rows", "pass.go", "result.toMark = append(result.toMark, badRowOf(row.key",
		"return why"},
	{"a failing queue blocks", "failing-queue", "rows.go", "if len(s.skipped) > 0 {",
		"s.skipped = nil"},
	{"a bad strict row holds nothing back", "strict-bad", "holds.go", "key := groupKey{",
		"return"},
	{"a receipt for a row with a reserved id", "reserved-id", "relay.go", "o.Name, o.Poll = ",
		"keepAllReceipts()"},
}

// plantedFile is added to the package.
const plantedFile = `package outbox

import (
	"os"
	"sync"

	"github.com/kelpiehq/kelpie/internal/store"
)

var planted, lastSeq = os.Getenv("KELPIE_TEST_BUG"), int64(0)

var keepAllReceipts = sync.OnceFunc(func() { store.EnqueueScript.Replace("if not must_wait[outcomes[i]] then", "if true then") })

var dropRefusedReceipts = sync.OnceFunc(func() {
	const line = "local all = table.concat(outcomes)"
	store.EnqueueScript.Replace(line, "for i, o in ipairs(outcomes) do if o == 'D' then call('ZREM', relayed, uuids[i]) end end "+line)
})
`

// plantedInStore is added to package store.
const plantedInStore = `package store

import "strings"

func (s *Script) Replace(from, to string) {
	text := strings.Replace(s.Text(), from, to, 1)
	s.code = buildOnce(s.Name, func() string { return text })
}
`

// plant returns the changed files by their paths.
func plant() map[string][]byte {
	var edits []testkit.Edit
	cursor := bug{name: "a cursor", file: "rows.go", before: "deleted += n", code: "lastSeq = keys[len(keys)-1].seq"}
	for _, b := range append(bugs, cursor) {
		edits = append(edits, testkit.Edit{File: b.file, Old: b.before, New: `if planted == "` + b.name + `" { ` + b.code + " }\n" + b.before})
	}
	dir := must(filepath.Abs("../../../../../queue/outbox"))
	files := must(testkit.Apply(dir, edits...))
	files[filepath.Join(dir, "planted.go")] = []byte(plantedFile)
	files[filepath.Join(dir, "../../internal/store/planted.go")] = []byte(plantedInStore)
	return files
}

func TestTheOutboxSuiteFindsPlantedBugs(t *testing.T) {
	files := plant()
	if !everything {
		return // each bug fits the code
	}
	program := testkit.BuildTests(t, files)
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			run := func(planted string) (string, error) {
				cmd := exec.CommandContext(t.Context(), program, "-test.run", "^TestOutbox$/^sqlite$/^"+b.foundBy+"$")
				cmd.Env = append(os.Environ(), "KELPIE_TEST_BUG="+planted)
				out, err := cmd.CombinedOutput()
				return string(out), err
			}
			if out, err := run(""); err != nil {
				t.Fatalf("without the bug: %v\n%s", err, out)
			}
			out, _ := run(b.name)
			_, finding, found := strings.Cut(out, "--- FAIL: TestOutbox/sqlite/"+b.foundBy)
			if !found || strings.Contains(out, "panic:") {
				t.Fatalf("%s does not find the bug:\n%s", b.foundBy, out)
			}
			t.Log(b.foundBy, strings.Join(strings.Fields(strings.TrimSuffix(finding, "FAIL\n")), " "))
		})
	}
}
