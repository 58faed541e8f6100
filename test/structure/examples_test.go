package structure

import (
	"regexp"
	"strings"
	"testing"
)

func TestTheOutboxPageShowsCompiledCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/guides/outbox.md", "queue/outbox/example_test.go")
}

func TestTheFlowsPageShowsTestedCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/guides/flows.md", "queue/flow/example_test.go")
}

func TestTheMiddlewarePageShowsTestedCode(t *testing.T) {
	t.Parallel()
	showsTestedCode(t, "docs/guides/middleware.md", "examples/shop/jobs.go", "queue/queuetest/meta_test.go")
}

func TestTheExamplesOfUniqueJobsAreTested(t *testing.T) {
	t.Parallel()
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(document(t, "docs/guides/unique.md"), -1)
	if len(blocks) < 3 {
		t.Fatal("docs/guides/unique.md lacks the examples for debounce and throttle")
	}
	for _, block := range blocks[1:] { // the first is only a call
		if !strings.Contains(document(t, "queue/queuetest/unique_test.go"), block[1]) {
			t.Errorf("queue/queuetest/unique_test.go lacks this example:\n%s", block[1])
		}
	}
}
