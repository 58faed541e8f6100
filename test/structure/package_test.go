package structure

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

var (
	pageLink      = regexp.MustCompile(`\]\(([^)#\s]+)[^)]*\)`)
	codeSpan      = regexp.MustCompile("(?s)```.*?```|`[^`\n]*`")
	installedPage = regexp.MustCompile(`file:///usr/share/doc/kelpie/(\S+)`)
)

// The packages have each page of the manual, and each that a unit names. Each link in
// their pages leads to something that they install, or to the web.
func TestThePagesOfThePackagesHaveWorkingLinks(t *testing.T) {
	t.Parallel()
	for _, input := range []string{".ci", "docs", "deploy"} { // Go's cache of results does not see what the script reads
		testkit.Must(os.ReadDir("../../" + input))
	}
	dir := t.TempDir()
	if out, err := exec.Command("sh", "../../.ci/documents.sh", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	files, err := filepath.Glob(dir + "/*.md")
	if err != nil {
		t.Fatal(err)
	}
	var pages []string
	for _, file := range files {
		pages = append(pages, filepath.Base(file))
	}
	for _, page := range manual.Pages(t) {
		name := path.Base(page.Path)
		if name != "cases.md" && !slices.Contains(pages, name) { // that page only points into the source
			t.Errorf("the packages lack %s", name)
		}
	}
	for _, unit := range testkit.Must(filepath.Glob("../../deploy/systemd/*.*")) {
		for _, m := range installedPage.FindAllSubmatch(testkit.Must(os.ReadFile(unit)), -1) {
			if !slices.Contains(pages, string(m[1])) {
				t.Errorf("%s names %s, which the packages lack", filepath.Base(unit), m[1])
			}
		}
	}
	contents := document(t, "deploy/package/nfpm.yaml")
	for i, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range pageLink.FindAllStringSubmatch(codeSpan.ReplaceAllString(string(text), ""), -1) {
			link := m[1]
			target := path.Join("/usr/share/doc/kelpie", link)
			if strings.HasPrefix(link, "https://") || strings.HasPrefix(link, "http://") || slices.Contains(pages, link) || strings.Contains(contents, "dst: "+target) {
				continue
			}
			t.Errorf("%s: %s is not in the packages", pages[i], link)
		}
	}
}
