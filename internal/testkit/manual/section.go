package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

var generatedPart = regexp.MustCompile(`(?s)<!-- generated: ([^\n]*) -->\n(.*)<!-- end -->\n`)

// CheckSection fails unless the page has this text between "<!-- generated: COMMAND -->" and
// "<!-- end -->". With update it writes the text there.
func CheckSection(t testing.TB, path, text string, update bool) {
	t.Helper()
	page := Read(t, path).Text
	at := generatedPart.FindStringSubmatchIndex(page)
	if at == nil {
		t.Fatalf("%s lacks the comments around its generated section", path)
	}
	want := page[:at[4]] + text + "\n" + page[at[5]:]
	if update {
		if err := os.WriteFile(filepath.Join(Top(t), path), []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != want {
		t.Errorf("%s differs from the code; run: %s", path, page[at[2]:at[3]])
	}
}
