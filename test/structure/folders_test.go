package structure

import (
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func subfolders(dir string) (names []string) {
	for _, entry := range testkit.Must(os.ReadDir("../../" + dir)) {
		if entry.IsDir() && !strings.ContainsAny(entry.Name()[:1], "._") {
			names = append(names, entry.Name())
		}
	}
	return names
}

func TestAFolderThatOnlyGroupsPackagesHasAREADMEThatNamesThem(t *testing.T) {
	t.Parallel()
	packages := map[string]bool{}
	for _, f := range source(t) {
		packages[f.dir] = true
	}
	groups := map[string][]string{}
	for dir := range packages {
		if parent := path.Dir(dir); !packages[parent] && parent != "." {
			groups[parent] = append(groups[parent], path.Base(dir))
		}
	}
	delete(groups, "deploy/package") // it has the files of the package, and one program
	delete(groups, "deploy")         // its README is the guide for operators
	delete(groups, "node/internal")  // another test finds its parts in ARCHITECTURE.md
	for _, dir := range slices.Sorted(maps.Keys(groups)) {
		text, err := os.ReadFile("../../" + dir + "/README.md")
		if err != nil {
			t.Errorf("%s needs a README.md: %v", dir, err)
			continue
		}
		for _, name := range groups[dir] {
			if !strings.Contains(string(text), name) {
				t.Errorf("%s/README.md does not name %s", dir, name)
			}
		}
	}
}

func TestTheArchitectureShowsEachFolderOfInternal(t *testing.T) {
	t.Parallel()
	page := document(t, "ARCHITECTURE.md")
	for _, name := range subfolders("internal") {
		if !strings.Contains(page, "\n  "+name+"/ ") {
			t.Errorf("the tree of ARCHITECTURE.md lacks internal/%s", name)
		}
	}
}

// Go refuses a circle of packages, but not one of folders that share a layer.
func TestTheFoldersOfInternalImportOnlyThoseBelowThem(t *testing.T) {
	t.Parallel()
	fromTheBottom := strings.Fields("basics jobdata rules redis machine store jobrun features ops lab testkit")
	if have := subfolders("internal"); !slices.Equal(have, slices.Sorted(slices.Values(fromTheBottom))) {
		t.Fatalf("internal has the folders %v: put a new package into one of %v", have, fromTheBottom)
	}
	rank := func(pkg string) int {
		if pkg == "internal/store/breakerstore" || pkg == "internal/store/historystore" { // their calls take claims
			pkg = "internal/jobrun"
		}
		return slices.IndexFunc(fromTheBottom, func(name string) bool { return below(pkg, "internal/"+name) })
	}
	for _, e := range edges(source(t)) {
		if e.ours && !e.test && rank(e.from) >= 0 && rank(e.to) > rank(e.from) {
			t.Errorf("%s: %s may not import %s, whose folder stands higher", e.at, e.from, e.to)
		}
	}
}
