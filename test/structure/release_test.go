package structure

import (
	"fmt"
	"go/ast"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// pip and npm read their own files, and the docs are written by hand. So these repeat the number.
func TestAllFilesHaveTheNumberOfTheRelease(t *testing.T) {
	t.Parallel()
	m := regexp.MustCompile(`(?m)^const Major, Minor, Patch = (\d+), (\d+), (\d+)$`).FindStringSubmatch(document(t, "internal/basics/release/release.go"))
	if m == nil {
		t.Fatal("internal/basics/release/release.go has no number in the form that .ci/packages.sh reads")
	}
	number, format := strings.Join(m[1:], "."), m[1]+"."+m[2]
	npm := func(indent string) string {
		return fmt.Sprintf("\n%s\"name\": \"@kelpiehq/client\",\n%[1]s\"version\": %q,", indent, number)
	}
	for name, texts := range map[string][]string{
		"clients/python/pyproject.toml":        {fmt.Sprintf("\nversion = %q\n", number), "kelpie-server>=" + number + ".dev0"},
		"clients/typescript/package.json":      {npm("  ")},
		"clients/typescript/package-lock.json": {npm("  "), npm("      ")},
		"internal/jobdata/header.go":           {fmt.Sprintf("const FormatVersion = %q", m[1])},
		"docs/operate/upgrading.md":            {"\n| " + format + " |"},
		"docs/reference/data-format.md":        {"\n| " + format + " |"},
	} {
		for _, want := range texts {
			if !strings.Contains(document(t, name), want) {
				t.Errorf("the release is %s, but %s lacks %q", number, name, want)
			}
		}
	}
}

var (
	hash       = regexp.MustCompile(`\b([0-9a-f]{7}|[0-9a-f]{40})\b`)
	releaseRow = regexp.MustCompile("(?m)^\\| \\d+\\.\\d+ \\| `[0-9a-f]{7}` \\|")
)

// commits returns the hashes in a text. A word or a number is none.
func commits(text string) []string {
	return slices.DeleteFunc(hash.FindAllString(text, -1), func(s string) bool {
		return !strings.ContainsAny(s, "abcdef") || !strings.ContainsAny(s, "0123456789")
	})
}

// Users know releases by their numbers.
func TestOnlyTheTableOfReleasesNamesCommits(t *testing.T) {
	t.Parallel()
	refuse := func(name, text string) {
		if found := commits(text); len(found) > 0 {
			t.Errorf("%s names the commit %s: write the number of the release", name, found[0])
		}
	}
	err := fs.WalkDir(os.DirFS("../.."), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name()[0] == '.' || slices.Contains([]string{"testdata", "node_modules", "dist", "build"}, d.Name())):
			return fs.SkipDir
		case name == "docs/operate/upgrading.md":
			refuse(name, releaseRow.ReplaceAllString(document(t, name), ""))
		case slices.Contains([]string{".md", ".html", ".py", ".ts", ".yaml", ".yml"}, path.Ext(name)):
			refuse(name, document(t, name))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range source(t) { // help texts and messages
		ast.Inspect(f.tree, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && !f.test {
				refuse(f.path, lit.Value)
			}
			return true
		})
	}
}

func TestCommitsAreFoundInATextAndNothingElse(t *testing.T) {
	t.Parallel()
	got := commits("nodes of `8dbb807`, [x](a.md#nodes-of-f86a954), 1000000 defaced jobs, id 01a2ad55-b788-75c6-8e67-9068943f04ca")
	if want := []string{"8dbb807", "f86a954"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}
