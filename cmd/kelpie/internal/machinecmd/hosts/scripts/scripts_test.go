package scripts

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestTheConstantsNameTheFunctions(t *testing.T) {
	t.Parallel()
	source := string(testkit.Must(os.ReadFile("functions.go")))
	for _, m := range regexp.MustCompile(`= "(\w+)"`).FindAllStringSubmatch(source, -1) {
		if !strings.Contains(Text(), "\n"+m[1]+"() ") {
			t.Errorf("there is no function %s", m[1])
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^(\w+)\(\) `).FindAllStringSubmatch(Text(), -1) {
		isCalled := regexp.MustCompile(`(?m)^[^#\n]*\b` + m[1] + `\b([^(]|$)`).MatchString(Text())
		if !isCalled && !strings.Contains(source, `"`+m[1]+`"`) {
			t.Errorf("nothing calls %s", m[1])
		}
	}
}

func TestTheScriptsDoNotGrow(t *testing.T) {
	t.Parallel()
	if lines := strings.Count(Text(), "\n"); lines > 1013 {
		t.Errorf("the scripts have %d lines: write new steps in Go", lines)
	}
}
