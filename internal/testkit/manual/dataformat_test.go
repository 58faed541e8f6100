package manual

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	firstCell  = regexp.MustCompile("(?m)^\\| `[^|]+")
	nameInCell = regexp.MustCompile("`(?:UID:)?([a-z_]+|[A-Z])")
)

// formatRows returns the names in the first column of the tables of the data format, under the
// headings that contain a word.
func formatRows(t *testing.T, word string) map[string]bool {
	names := map[string]bool{}
	for section := range strings.SplitSeq(Read(t, "internal/store/README.md").Text, "\n## ") {
		title, _, _ := strings.Cut(section, "\n")
		if !strings.Contains(strings.ToLower(title), word) {
			continue
		}
		for _, cell := range firstCell.FindAllString(section, -1) {
			for _, m := range nameInCell.FindAllStringSubmatch(cell, -1) {
				names[m[1]] = true
			}
		}
	}
	return names
}

// productCode returns the Go and Lua source of the packages that store data.
func productCode(t *testing.T) string {
	var code strings.Builder
	stores := regexp.MustCompile(`^(internal|queue|node|sweeper)/`)
	eachFile(t, func(name string) {
		isSource := path.Ext(name) == ".lua" || path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go")
		if isSource && stores.MatchString(name) {
			code.WriteString(Read(t, name).Text)
		}
	})
	return code.String()
}

func TestTheDataFormatHasWhatTheCodeStores(t *testing.T) {
	t.Parallel()
	code := productCode(t)
	for what, tt := range map[string]struct{ heading, passage, name string }{
		"key of a script":   {"keys", `(?m)^-- (KEYS|     ) .*`, `\d ([a-z]+) (?:HASH|Z?SET|LIST|STRING|STREAM)`},
		"key of a queue":    {"keys of a queue", `Keys\.Of\([\w.]+, "\w+`, `"(\w+)`},
		"shared key":        {"shared keys", `Keys\.Shared\("\w+`, `"(\w+)`},
		"key of flows":      {"keys of flows", `Keys\.Flow\([^,]+, "\w+`, `, "(\w+)`},
		"field of meta":     {"meta", `'HM?GET', meta, [^)]+`, `'([a-z_]+)'`},
		"field of a node":   {"node", `(?s)\ntype NodeInfo struct.*?\n}`, `json:"(\w+)`},
		"field of schedule": {"schedule", `(?s)\ntype Schedule(Definition|Record) struct.*?\n}`, `json:"(\w+)`},
		"header option":     {"header", `\topt[A-Z]\w* += '\w'`, `'(\w)'`},
	} {
		rows := formatRows(t, tt.heading)
		passages := strings.Join(regexp.MustCompile(tt.passage).FindAllString(code, -1), "\n")
		found := regexp.MustCompile(tt.name).FindAllStringSubmatch(passages, -1)
		if len(found) < 5 {
			t.Errorf("%s: found only %d in the code, so the pattern is out of date", what, len(found))
		}
		for _, m := range found {
			if !rows[m[1]] && m[1] != "absent" { // nobody writes that key
				t.Errorf("internal/store/README.md has no row for the %s %q", what, m[1])
			}
		}
	}
}
