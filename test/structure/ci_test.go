package structure

import (
	"go/build"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// table returns the rows of a table in .ci/parts.sh by their first word.
func table(t *testing.T, name string) map[string][]string {
	_, text, ok := strings.Cut(document(t, ".ci/parts.sh"), "\n"+name+"='\n")
	if !ok {
		t.Fatalf(".ci/parts.sh has no table %s", name)
	}
	text, _, _ = strings.Cut(text, "'")
	rows := map[string][]string{}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		rows[words[0]] = append(rows[words[0]], words[1:]...)
	}
	return rows
}

func allParts(t *testing.T) (parts []string) {
	for _, some := range table(t, "suites") {
		parts = append(parts, some...)
	}
	return append(parts, strings.Fields(captures(t, ".ci/parts.sh", `^single='(.*)'`)[0])...)
}

// captures returns the first group of each match in a file.
func captures(t *testing.T, file, pattern string) (found []string) {
	for _, m := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(document(t, file), -1) {
		found = append(found, m[1])
	}
	if len(found) == 0 {
		t.Fatalf("%s has nothing like %s", file, pattern)
	}
	return found
}

func TestEachPartIsInTheGateOrASuite(t *testing.T) {
	t.Parallel()
	parts, functions, scenarios := allParts(t), captures(t, ".ci/parts.sh", `^part_(\S+)\(\)`), scenarios(t)
	for _, name := range functions {
		if !slices.Contains(parts, name) {
			t.Errorf("the part %s is in no suite, and not in the list \"single\"", name)
		}
	}
	for _, name := range parts {
		if _, ok := scenarios[name]; !ok && !slices.Contains(functions, name) {
			t.Errorf("the part %s is neither a function nor a chaos scenario", name)
		}
	}
}

// .ci/run checks that the owner really runs each test. This finds in the gate what it could not run.
func TestEachGoTestHasAnOwnerThatCanBuildIt(t *testing.T) {
	t.Parallel()
	owners, parts := table(t, "owners"), allParts(t)
	for folder, owner := range owners {
		if _, err := os.Stat("../../" + folder); err != nil || !slices.Contains(parts, owner[0]) {
			t.Errorf("%s belongs to the part %s, but one of them does not exist", folder, owner[0])
		}
	}
	linux := build.Default
	linux.GOOS = "linux"
	for _, f := range source(t) {
		if !f.test || !strings.Contains(document(t, f.path), "\nfunc Test") {
			continue
		}
		if ok, err := linux.MatchFile("../../"+f.dir, path.Base(f.path)); !ok {
			t.Errorf("%s: no suite builds it (%v)", f.path, err)
		}
		for dir := f.dir; dir != "." && owners["./"+dir] == nil; dir = path.Dir(dir) {
			if _, err := os.Stat("../../" + dir + "/go.mod"); err == nil {
				t.Errorf("%s: its module needs an owner in .ci/parts.sh", f.path)
			}
		}
	}
}

func TestEachStepOfTheClientsIsInAPart(t *testing.T) {
	t.Parallel()
	called := strings.Fields(strings.Join(captures(t, ".ci/parts.sh", `\sclients ([a-z -]+)[;&|]`), " "))
	for _, step := range captures(t, ".ci/clients.sh", `^step_(lint|\w+)\w*\(\)`) { // "lint" stands for both of its steps
		if !slices.Contains(called, strings.ReplaceAll(step, "_", "-")) {
			t.Errorf("no part runs the step %s of .ci/clients.sh", step)
		}
	}
}
