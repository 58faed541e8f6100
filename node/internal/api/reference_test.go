package api

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

var update = flag.Bool("update", false, "write docs/reference/routes.md again")

func TestTheReferenceOfRoutes(t *testing.T) {
	table := "\n| route | what it does | role |\n| --- | --- | --- |\n"
	for _, rt := range allRoutes() {
		table += fmt.Sprintf("| `%s` | %s | %s |\n", rt.pattern, rt.summary, cmp.Or(rt.rolesText(), "none"))
	}
	manual.CheckSection(t, "docs/reference/routes.md", table, *update)
}

func TestTheManualNamesEachTypeOfProblem(t *testing.T) {
	page := manual.Read(t, "docs/reference/http.md").Text
	for _, p := range problemTypes {
		_, after, _ := strings.Cut(page, fmt.Sprintf("\n| %d |", p.status))
		if row, _, _ := strings.Cut(after, "\n"); !strings.Contains(row, "`"+p.name+"`") {
			t.Errorf("docs/reference/http.md lacks %s in the row of status %d", p.name, p.status)
		}
	}
}
