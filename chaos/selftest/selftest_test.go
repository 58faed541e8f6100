// Package selftest tests the judge of chaos runs. It builds kelpie without one
// protection at a time and demands that a run with this build fails, within a minute, by
// an invariant that names the fault. The build with all protections must pass the same
// plan.
//
//	make chaos-selftest                           all bugs, two at a time
//	make chaos-selftest ARGS="-some 6"            six, and the next six on the next day
//	make chaos-selftest ARGS="-only no-epoch"     those whose name has this text
//
// A bug is a few edits of source files, applied by "go build -overlay". So the product
// has no switch for it, and neither the judge nor the runner knows which build it sees:
// both come from a good build, and only nodes and producers from the other one. Bugs in
// Lua share one build, which reads the changed scripts from its folder.
//
// Each trial runs once. The plans create the moment for which a protection exists
// (scenario, judged.go). If random work meets that moment only a few times, the run provokes
// it (package chance). A trial with a wrong outcome keeps its folder.
package selftest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/fault/cluster"
	"github.com/kelpiehq/kelpie/chaos/scenario"
)

// options are the flags of the test.
type options struct {
	run            bool
	some, together int
	seed           uint64
	only, keep     string
}

var flags options

func init() {
	flag.BoolVar(&flags.run, "bugs", false, "run the trials; without it only the parts are tested")
	flag.IntVar(&flags.some, "some", 0, "how many bugs, those that the seed points at; 0: all")
	flag.IntVar(&flags.together, "together", 2, "how many runs at once")
	flag.Uint64Var(&flags.seed, "seed", uint64(time.Now().Unix()/86400), "seed of the plans, and which bugs -some takes (default: the number of the day)")
	flag.StringVar(&flags.only, "only", "", "only bugs whose name has this text, or one of these between commas")
	flag.StringVar(&flags.keep, "keep", "", "folder for binaries and reports (default: a temporary one; only what went wrong is kept)")
}

func TestTheJudgeFindsEachBug(t *testing.T) {
	if !flags.run {
		t.Skip("make chaos-selftest runs it")
	}
	t.Chdir("../..") // folders are named from the top
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	good, err := examine(ctx, flags, os.Stdout)
	if err != nil {
		t.Fatal(err)
	}
	if !good {
		t.Error("a bug was missed, or a good build failed: see the table")
	}
}

// draw chooses the bugs: all that match, or as many as asked for. Their order never
// changes, and the seed says where to begin. So the next seed takes the next ones,
// until all had their turn.
func draw(o options) []Bug {
	all := slices.DeleteFunc(Bugs(), func(b Bug) bool {
		return !slices.ContainsFunc(strings.Split(o.only, ","), func(part string) bool { return strings.Contains(b.Name, part) })
	})
	if o.some == 0 || o.some >= len(all) {
		return all
	}
	r := rand.New(rand.NewPCG(1, 2))
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	n := uint64(len(all))
	from := int(o.seed % n * uint64(o.some) % n)
	return slices.Concat(all, all)[from : from+o.some]
}

// plan makes a trial of each bug, and one of a good build before the first bug of
// each scenario.
func plan(bugs []Bug, seed uint64) []*trial {
	var trials []*trial
	seen := map[string]bool{}
	for _, b := range bugs {
		if !seen[b.Scenario] {
			seen[b.Scenario] = true
			trials = append(trials, &trial{scenario: b.Scenario, seed: seed, skew: skewed(b.Scenario)})
		}
		trials = append(trials, &trial{bug: b, scenario: b.Scenario, seed: seed, skew: skewed(b.Scenario)})
	}
	return trials
}

// skewed reports whether a scenario needs builds whose clock can be off.
func skewed(name string) bool {
	s, _ := scenario.Find(name)
	return len(s.Skew) > 0
}

// buildFunc returns the path of the build with a bug. With skew its clock can be off.
type buildFunc func(ctx context.Context, bug Bug, skew bool) (string, error)

// examine runs all trials. It reports whether every bug was found and every good
// build passed.
func examine(ctx context.Context, o options, out io.Writer) (bool, error) {
	bugs := draw(o)
	if len(bugs) == 0 {
		return false, fmt.Errorf("no bug has %q in its name", o.only)
	}
	dir, err := folder(o.keep)
	if err != nil {
		return false, err
	}
	builds, err := newBuilder(ctx, dir)
	if err != nil {
		return false, err
	}
	begun, trials := time.Now(), plan(bugs, o.seed)
	fmt.Fprintf(out, "%d bugs, and %d plans that a sound build must pass; seed %d; %d at once\n", len(bugs), len(trials)-len(bugs), o.seed, o.together)
	good, err := runAll(ctx, trials, o.together, builds.build, dir, out)
	if err != nil {
		return false, err
	}
	fmt.Fprintf(out, "It took %v.\n", time.Since(begun).Round(time.Second))
	if err := tidy(trials, dir, o.keep != ""); err != nil {
		return false, err
	}
	if o.keep != "" || !good {
		fmt.Fprintf(out, "The reports are in %s; `kelpie chaos check FOLDER` judges one again.\n", dir)
	}
	return good, nil
}

// runAll runs all trials and prints their table. It makes a build while earlier
// trials run. An error says why they could not run at all.
func runAll(ctx context.Context, trials []*trial, together int, build buildFunc, dir string, out io.Writer) (bool, error) {
	clean, err := build(ctx, Bug{}, false)
	if err != nil {
		return false, err
	}
	tell := reporter{out: out, of: len(trials)}
	var all sync.WaitGroup
	free := make(chan struct{}, together)
	for _, t := range trials {
		binary, err := build(ctx, t.bug, t.skew)
		if ctx.Err() != nil {
			break
		}
		if t.err = err; err != nil {
			tell.ended(t)
			continue
		}
		free <- struct{}{}
		all.Go(func() {
			defer func() { <-free }()
			tell.begins(t)
			t.run(ctx, clean, binary, dir)
			tell.ended(t)
		})
	}
	all.Wait()
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	return table(out, trials), nil
}

// folder makes the folder of builds and reports.
func folder(keep string) (string, error) {
	if keep == "" {
		return os.MkdirTemp("", "kelpie-selftest-")
	}
	dir, err := filepath.Abs(keep)
	if err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o755)
}

// tidy removes the builds and reports of trials with the right outcome, unless all
// are kept.
func tidy(trials []*trial, dir string, all bool) error {
	if all {
		return nil
	}
	wrong := false
	for _, t := range trials {
		if t.mistake() != "" {
			wrong = true
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, "report-"+t.name())); err != nil {
			return err
		}
	}
	if wrong {
		return nil
	}
	return os.RemoveAll(dir)
}

// builder makes the builds one after the other, because the Go tool uses all processors
// by itself.
type builder struct {
	source string            // folder of the sources
	dir    string            // of the builds
	made   map[string]string // paths of the builds, by name
}

func newBuilder(ctx context.Context, dir string) (*builder, error) {
	source, err := cluster.Sources(ctx)
	return &builder{source: source, dir: dir, made: map[string]string{}}, err
}

// build returns the path of the build with a bug; the zero Bug is a good build.
func (b *builder) build(ctx context.Context, bug Bug, skew bool) (string, error) {
	name := cmp.Or(bug.Name, "sound")
	files := map[string][]byte{}
	if skew {
		name += "-skewed"
	}
	if path, ok := b.made[name]; ok {
		return path, nil
	}
	dir := filepath.Join(b.dir, "build-"+name)
	path := filepath.Join(dir, "kelpie")
	outsideLua := func(e Edit) bool { return !strings.HasPrefix(e.File, luaFolder) }
	if len(bug.Edits) > 0 && !skew && !slices.ContainsFunc(bug.Edits, outsideLua) {
		return path, b.withScripts(ctx, bug, dir, path)
	}
	if skew {
		file, text, err := cluster.SkewedTime(ctx)
		if err != nil {
			return "", err
		}
		files[file] = text
	}
	if err := bug.Build(ctx, b.source, dir, path, files); err != nil {
		return "", err
	}
	b.made[name] = path
	return path, nil
}

const luaFolder = "internal/store/lua/"

// readsScripts makes a build prefer the scripts in its folder to the embedded ones. A changed
// script would otherwise have nearly all packages compiled again.
var readsScripts = Bug{Name: "reads-scripts", Edits: []Edit{
	{"internal/store/luascripts.go", "\t\"fmt\"\n", "\t\"fmt\"\n\t\"os\"\n\t\"path/filepath\"\n"},
	{"internal/store/luascripts.go", "func read(file string) string {", `func read(file string) string {
	self, _ := os.Executable()
	if b, err := os.ReadFile(filepath.Join(filepath.Dir(self), file+".lua")); err == nil {
		return string(b)
	}`},
}}

// withScripts puts that build at path, and the scripts of a bug beside it.
func (b *builder) withScripts(ctx context.Context, bug Bug, dir, path string) error {
	shared, err := b.build(ctx, readsScripts, false)
	if err != nil {
		return err
	}
	changed, err := bug.Apply(b.source)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	for file, text := range changed {
		to := filepath.Join(dir, strings.TrimPrefix(file, filepath.Join(b.source, luaFolder)))
		if err := cmp.Or(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, text, 0o644)); err != nil {
			return err
		}
	}
	return os.Link(shared, path)
}
