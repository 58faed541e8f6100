package structure

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// job is one run of a job in a workflow of GitHub. A job with a matrix has one run for each row.
type job struct {
	name  string
	steps []step // whose condition holds, with the values of the matrix filled in
}

type step struct {
	If, Uses, Run string
	With          map[string]string
}

// matrix lists values of the variable suite, or whole rows. Kelpie's workflows need no other form
// for the jobs that run parts.
type matrix struct {
	Suite   []string
	Include []map[string]string
}

func (m matrix) rows() []map[string]string {
	rows := m.Include
	for _, suite := range m.Suite {
		rows = append(rows, map[string]string{"suite": suite})
	}
	if len(rows) == 0 {
		return []map[string]string{nil}
	}
	return rows
}

func parseJobs(t *testing.T, workflow string) (jobs []job) {
	var file struct {
		Jobs map[string]struct {
			Strategy struct{ Matrix matrix }
			Steps    []step
		}
	}
	testkit.Check(t, yaml.Unmarshal([]byte(workflow), &file))
	for _, name := range slices.Sorted(maps.Keys(file.Jobs)) {
		for _, row := range file.Jobs[name].Strategy.Matrix.rows() {
			j := job{name: strings.TrimSpace(name + " " + cmp.Or(row["suite"], row["name"]))}
			for _, s := range file.Jobs[name].Steps {
				for variable, value := range row {
					s.Run = strings.ReplaceAll(s.Run, "${{ matrix."+variable+" }}", value)
				}
				if holds(s.If, row) {
					j.steps = append(j.steps, s)
				}
			}
			jobs = append(jobs, j)
		}
	}
	return jobs
}

func jobsOf(t *testing.T, workflow string) []job {
	return parseJobs(t, document(t, ".github/workflows/"+workflow))
}

var (
	isEqual    = regexp.MustCompile(`^matrix\.(\w+) == '(.*)'$`)
	startsWith = regexp.MustCompile(`^startsWith\(matrix\.(\w+), '(.*)'\)$`)
)

// holds evaluates the condition of a step. A condition of an unknown form counts as false, so that
// such a step provides nothing.
func holds(condition string, row map[string]string) bool {
	return condition == "" || slices.ContainsFunc(strings.Split(condition, " || "), func(term string) bool {
		if m := isEqual.FindStringSubmatch(term); m != nil {
			return row[m[1]] == m[2]
		}
		m := startsWith.FindStringSubmatch(term)
		return m != nil && strings.HasPrefix(row[m[1]], m[2])
	})
}

// providers has, for each need in .ci/parts.sh but root, the test for a step that provides it.
var providers = map[string]func(step) bool{
	"micromamba": func(s step) bool { return strings.HasPrefix(s.Uses, "mamba-org/setup-micromamba@") },
	"history": func(s step) bool {
		return strings.HasPrefix(s.Uses, "actions/checkout@") && s.With["fetch-depth"] == "0"
	},
	"debootstrap":     func(s step) bool { return strings.Contains(s.Run, " debootstrap debian-archive-keyring") },
	"user-namespaces": func(s step) bool { return strings.Contains(s.Run, "apparmor_restrict_unprivileged_userns=0") },
}

// needsOf returns what the table "needs" of .ci/parts.sh lists for a part.
func needsOf(t *testing.T, part string) (needs []string) {
	for need, patterns := range table(t, "needs") {
		if regexp.MustCompile("^(" + strings.Join(patterns, "|") + ")$").MatchString(part) {
			needs = append(needs, need)
		}
	}
	slices.Sort(needs)
	return needs
}

// partsRunBy returns the parts that a command runs through .ci/run.
func partsRunBy(t *testing.T, command string) (parts []string) {
	_, args, isRun := strings.Cut(command, ".ci/run")
	if !isRun {
		return nil
	}
	for name := range strings.FieldsSeq(cmp.Or(strings.TrimSpace(args), "gate")) {
		var ofSuites []string
		for suite, some := range table(t, "suites") {
			if strings.HasPrefix(suite+"-", name+"-") {
				ofSuites = append(ofSuites, some...)
			}
		}
		if ofSuites == nil {
			ofSuites = []string{name}
		}
		parts = append(parts, ofSuites...)
	}
	return parts
}

// partsThatCall returns the parts whose function in .ci/parts.sh has a command.
func partsThatCall(t *testing.T, command string) (parts []string) {
	functions := regexp.MustCompile(`(?m)^part_(\S+)\(\) \{(.*\}$|(?s:.*?)^\})`)
	call := regexp.MustCompile(`\s` + regexp.QuoteMeta(command) + `[\s;]`)
	for _, m := range functions.FindAllStringSubmatch(document(t, ".ci/parts.sh"), -1) {
		if call.MatchString(m[2]) {
			parts = append(parts, m[1])
		}
	}
	return parts
}

var makeTarget = regexp.MustCompile(`\bmake [a-z-]+`)

// neededBy returns the needs of a command, each with the part that declares it. A target of make that
// runs without .ci/run needs whatever all parts with that target need.
func neededBy(t *testing.T, command string) map[string]string {
	needed := map[string]string{}
	for _, part := range partsRunBy(t, command) {
		for _, need := range needsOf(t, part) {
			needed[need] = part
		}
	}
	for _, target := range makeTarget.FindAllString(command, -1) {
		parts, count := partsThatCall(t, target), map[string]int{}
		for _, part := range parts {
			for _, need := range needsOf(t, part) {
				count[need]++
				if count[need] == len(parts) {
					needed[need] = parts[0]
				}
			}
		}
	}
	return needed
}

// unmetNeeds returns a sentence for each need of a step that the job does not provide before that step.
func unmetNeeds(t *testing.T, jobs []job) (faults []string) {
	for _, j := range jobs {
		for i, s := range j.steps {
			for need, part := range neededBy(t, s.Run) {
				var isMet bool
				if need == "root" { // a runner is not root, and .ci/run calls sudo by itself
					isMet = strings.Contains(s.Run, ".ci/run") || strings.HasPrefix(s.Run, "sudo ")
				} else {
					isMet = providers[need] != nil && slices.ContainsFunc(j.steps[:i], providers[need])
				}
				if !isMet {
					faults = append(faults, fmt.Sprintf("the job %q lacks %s, which the part %s needs", j.name, need, part))
				}
			}
		}
	}
	slices.Sort(faults)
	return faults
}

func TestEachJobBringsWhatItsPartsNeed(t *testing.T) {
	t.Parallel()
	for _, path := range testkit.Must(filepath.Glob("../../.github/workflows/*.yml")) {
		for _, fault := range unmetNeeds(t, jobsOf(t, filepath.Base(path))) {
			t.Errorf("%s: %s", filepath.Base(path), fault)
		}
	}
}

func TestAJobThatLacksANeedIsFound(t *testing.T) {
	t.Parallel()
	got := unmetNeeds(t, parseJobs(t, `
jobs:
  suite:
    strategy: {matrix: {suite: [clients, databases]}}
    steps:
      - {uses: actions/checkout@v5, with: {fetch-depth: 0}}
      - {if: "matrix.suite == 'databases'", uses: mamba-org/setup-micromamba@v2}
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run ${{ matrix.suite }}
  direct:
    steps:
      - run: make test
      - run: make chaos-selftest ARGS="-seed 1"
  late:
    steps:
      - run: .ci/run upgrade
      - {uses: actions/checkout@v5, with: {fetch-depth: 0}}
`))
	want := []string{
		`the job "direct" lacks root, which the part planted-bugs needs`,
		`the job "late" lacks history, which the part upgrade needs`,
		`the job "suite clients" lacks micromamba, which the part browser needs`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

// The table could otherwise go stale unnoticed, since the machine of a developer usually has everything.
func TestTheTableOfNeedsFitsTheParts(t *testing.T) {
	t.Parallel()
	for need, patterns := range table(t, "needs") {
		for _, pattern := range patterns {
			if !slices.ContainsFunc(allParts(t), regexp.MustCompile("^"+pattern+"$").MatchString) {
				t.Errorf("the need %s names %s, but there is no such part", need, pattern)
			}
		}
	}
	for command, need := range map[string]string{
		"need_mysql": "micromamba", "need_oauth2_proxy": "micromamba", "need_current_caddy": "micromamba",
		"need_machines": "root", "on_machines": "root", "make test-deploy": "root",
	} {
		parts := partsThatCall(t, command)
		if len(parts) == 0 {
			t.Errorf("no part calls %s", command)
		}
		for _, part := range parts {
			if !slices.Contains(needsOf(t, part), need) {
				t.Errorf("the part %s calls %s, but does not declare the need %s", part, command, need)
			}
		}
	}
}

func TestEachPartRunsEachNight(t *testing.T) {
	t.Parallel()
	nightly := table(t, "suites")["gate"] // the workflow ci runs these for each commit
	for _, j := range jobsOf(t, "nightly.yml") {
		for _, s := range j.steps {
			nightly = append(nightly, partsRunBy(t, s.Run)...)
		}
	}
	parts := allParts(t)
	for _, part := range parts {
		if !slices.Contains(nightly, part) {
			t.Errorf("no job of the nightly workflow runs the part %s", part)
		}
	}
	for _, name := range nightly {
		if !slices.Contains(parts, name) {
			t.Errorf("the nightly workflow runs %s, which is no suite and no part", name)
		}
	}
}

// goVersions returns the versions of Go that the jobs of a workflow set up.
func goVersions(t *testing.T, workflow string) (versions []string) {
	for _, j := range jobsOf(t, workflow) {
		for _, s := range j.steps {
			if strings.HasPrefix(s.Uses, "actions/setup-go@") {
				versions = append(versions, s.With["go-version"])
			}
		}
	}
	return slices.Compact(versions)
}

// oldestMacOS is the first macOS on which the programs of each Go run, by its release notes.
var oldestMacOS = map[string]string{"1.27": "13"}

func TestTheReleaseIsBuiltWithTheGoOfTheTests(t *testing.T) {
	t.Parallel()
	built, tested := goVersions(t, "release.yml"), goVersions(t, "nightly.yml")
	if len(built) != 1 || !slices.Equal(built, tested) {
		t.Fatalf("the release is built with Go %q, but the nightly tests use %q", built, tested)
	}
	version := strings.TrimSuffix(built[0], ".x")
	macOS, isKnown := oldestMacOS[version]
	if !isKnown {
		t.Fatalf("the release is built with Go %q: name a version such as 1.27.x, and add it to oldestMacOS", built[0])
	}
	for name, want := range map[string]string{
		"Dockerfile":                  "FROM golang:" + version + " ",
		"docs/install.md":             "macOS " + macOS + " or later",
		"deploy/package/wrap/main.go": "macosx_" + macOS + "_0_",
	} {
		if !strings.Contains(document(t, name), want) {
			t.Errorf("the release is built with Go %s, but %s lacks %q", version, name, want)
		}
	}
}
