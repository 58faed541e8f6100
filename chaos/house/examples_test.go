package house

import (
	"regexp"
	"strings"
	"testing"
)

func TestTheOutboxPageShowsCompiledCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/outbox.md", "queue/outbox/example_test.go")
}

func TestTheFlowsPageShowsTestedCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/flows.md", "queue/flow/example_test.go")
}

func TestTheMetadataPageShowsTestedCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/metadata.md", "queue/queuetest/meta_test.go")
}

func TestTheExamplesOfUniqueJobsAreTested(t *testing.T) {
	t.Parallel()
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(document(t, "docs/unique.md"), -1)
	if len(blocks) == 0 {
		t.Fatal("docs/unique.md has no Go block")
	}
	for _, block := range blocks {
		if !strings.Contains(document(t, "queue/queuetest/unique_test.go"), block[1]) {
			t.Errorf("queue/queuetest/unique_test.go lacks this example:\n%s", block[1])
		}
	}
}
