package overview

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

// listedRule matches the rule in an entry such as "- `dead:QUEUE:CAUSE`: Ten jobs died".
var listedRule = regexp.MustCompile("(?m)^- `([a-z-]+)[:`]")

func TestTheManualListsEachRuleAndNoOther(t *testing.T) {
	t.Parallel()
	_, rest, _ := strings.Cut(manual.Read(t, "docs/troubleshoot/top.md").Text, "\n## The rules\n")
	section, _, _ := strings.Cut(rest, "\n## ")
	var listed []Rule
	for _, m := range listedRule.FindAllStringSubmatch(section, -1) {
		listed = append(listed, Rule(m[1]))
	}
	for _, rule := range Rules {
		if !slices.Contains(listed, rule) {
			t.Errorf(`docs/troubleshoot/top.md does not list %s under "The rules"`, rule)
		}
	}
	for _, rule := range listed {
		if !slices.Contains(Rules, rule) {
			t.Errorf("docs/troubleshoot/top.md lists %s, which is not in Rules", rule)
		}
	}
}
