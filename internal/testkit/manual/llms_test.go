package manual

import (
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

var update = flag.Bool("update", false, "write llms.txt again")

// entry matches a link of the table of contents, and the remark that may end its line.
var entry = regexp.MustCompile(`(?m)\[(.+?)]\((.+?)\)(?:[,:] ([^\[\n]+)$)?`)

// llmsText returns the table of contents in the form that language models look for: a title,
// a summary, and lists with one link in each line.
func llmsText(t *testing.T) string {
	var b strings.Builder
	summary := strings.Split(Read(t, "README.md").Text, "\n\n")[1]
	fmt.Fprintf(&b, "# Kelpie\n\n> %s\n", summary)
	for _, section := range strings.Split(Read(t, "docs/README.md").Text, "\n## ")[1:] {
		heading, links, _ := strings.Cut(section, "\n")
		fmt.Fprintf(&b, "\n## %s\n\n", heading)
		for _, m := range entry.FindAllStringSubmatch(links, -1) {
			line := fmt.Sprintf("- [%s](%s): %s", m[1], path.Join("docs", m[2]), m[3])
			fmt.Fprintln(&b, strings.TrimSuffix(line, ": "))
		}
	}
	return b.String()
}

func TestLLMsTxtIsTheTableOfContents(t *testing.T) {
	t.Parallel()
	want := llmsText(t)
	if *update {
		testkit.Check(t, os.WriteFile(filepath.Join(Top(t), "llms.txt"), []byte(want), 0o644))
	}
	if Read(t, "llms.txt").Text != want {
		t.Error("llms.txt is out of date: go test ./internal/testkit/manual -run LLMs -update")
	}
}
