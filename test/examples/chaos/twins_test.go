package chaos

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// twin is an example with a planted bug.
type twin struct {
	name, example string
	edits         []string // pairs of a text in its code and its replacement
	faults        string   // the value of --faults; empty for all
	finding       string   // the pattern of the check's message, with the order as its group
	job           string   // the id of that order's job, without the number
}

const wrongCode = `order (\d+) has another code`

// The twins that ignore the fence delay their payments, so that the first freeze hits a ticket.
var twins = []twin{
	{
		name: "shop is not idempotent", example: "shop",
		edits:   []string{"NOT NULL UNIQUE", "NOT NULL", "300 * time.Millisecond", "time.Millisecond"},
		finding: `order (\d+) has [2-9] invoices`, job: "invoice-",
	}, {
		name: "python is not idempotent", example: "python",
		edits:   []string{"NOT NULL UNIQUE", "NOT NULL", "sleep(0.1)", "sleep(0.001)"},
		finding: `order (\d+) has [2-9] payments`, job: "payment-",
	}, {
		name: "typescript is not idempotent", example: "typescript",
		edits:   []string{"job.id, String", "randomUUID(), String", "sleep(100)", "sleep(1)"},
		finding: `order (\d+) has [2-9] payments`, job: "payment-",
	}, {
		name: "python ignores the fence", example: "python",
		edits:  []string{" WHERE excluded.fence > tickets.fence", "", `"payment.book",`, `"payment.book", delay=3,`},
		faults: "freeze", finding: wrongCode, job: "ticket-",
	}, {
		name: "typescript ignores the fence", example: "typescript",
		edits:  []string{"String(job.fence)", `"1"`, `"payment.book", {`, `"payment.book", { delay: "3s",`},
		faults: "freeze", finding: wrongCode, job: "ticket-",
	},
}

// write copies the files of the example into a new folder, and edits them.
func (w twin) write(t *testing.T) (dir string) {
	t.Helper()
	dir, from, code := t.TempDir(), filepath.Join("../../../examples", w.example), ""
	for _, entry := range testkit.Must(os.ReadDir(from)) {
		if !entry.Type().IsRegular() || entry.Name() == w.example { // leaves out what a build has made
			continue
		}
		text := string(testkit.Must(os.ReadFile(filepath.Join(from, entry.Name()))))
		if entry.Name() != "README.md" {
			code, text = code+text, strings.NewReplacer(w.edits...).Replace(text)
		}
		testkit.Check(t, os.WriteFile(filepath.Join(dir, entry.Name()), []byte(text), testkit.Must(entry.Info()).Mode()))
	}
	for edit := range slices.Chunk(w.edits, 2) {
		if n := strings.Count(code, edit[0]); n != 1 {
			t.Fatalf("%s: the example has %q %d times, want once", w.name, edit[0], n)
		}
	}
	return dir
}

func TestTheEditsOfEachTwinApply(t *testing.T) {
	for _, w := range twins {
		w.write(t)
	}
}
