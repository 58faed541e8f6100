// Package hosts tests the package for Debian as users run it. It installs the package
// on three hosts with systemd and Redis on a fourth, puts them under load, and then
// restarts, kills and disconnects them. make test-deploy and make test-deploy-full
// run it.
//
//	producer here ─▶ Redis on db ─▶ nodes on vm1, vm2, vm3 ─webhook▶ receiver here
//
// Hosts are containers with addresses of their own, made from an image that
// .ci/deploy.sh builds. The receiver answers each webhook after 1 to 10 s. It records
// which host asked for which job, and whether that host waited for the answer.
//
// With -three it tests "kelpie machines", docs/operate/machines.md and docs/production/production.md instead.
//
// Each scenario prints what it measured beside the limit. The test fails if a limit was
// missed or a scenario could not run.
//
// Two things are not tested: a loss of power (a kill of the process stands for it), and
// PrivateUsers=, which containers here refuse and a drop-in turns off.
package hosts

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/redis/go-redis/v9"
)

// options are the flags of the test.
type options struct {
	image          string // of the hosts
	current        string // the package under test
	previous       string // the package of the last release
	previousSource string // the source of that release, with its packed client for TypeScript in dist
	three          string // a part of the test on three machines, in place of the scenarios
	typeScript     string // the packed client for TypeScript
	scenarios      string // "1,2,5"; empty: all
	full           bool   // five rounds, and outages of their full length
	keep           bool   // leave the hosts
}

var flags options

func init() {
	flag.StringVar(&flags.image, "image", "kelpie-test/host", "image of the hosts")
	flag.StringVar(&flags.current, "package", "", "the .deb under test; without it no host is started")
	flag.StringVar(&flags.previous, "previous", "", "the .deb of the last release, for scenario 3 and -three keeper")
	flag.StringVar(&flags.previousSource, "previous-source", "", "the source of the last release, for -three upgrade")
	flag.StringVar(&flags.scenarios, "scenarios", "", "only these, such as 1,4")
	flag.StringVar(&flags.three, "three", "", "test three machines instead: a part such as install or settings")
	flag.StringVar(&flags.typeScript, "client", "", "the .tgz of the client for TypeScript, for -three failovers, production, secure and upgrade")
	flag.BoolVar(&flags.full, "full", false, "five rounds of rolling restarts, outages of 30 and 60 s")
	flag.BoolVar(&flags.keep, "keep", false, "leave the hosts running at the end")
}

func TestThePackageOnHosts(t *testing.T) {
	if flags.current == "" {
		t.Skip("make test-deploy runs it: it needs Docker and the package")
	}
	t.Chdir("../..") // the scenarios use the scripts that users have
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	redis.SetLogger(silent{}) // every fault comes back as an error
	met := false
	if err := try(func() { met = prove(ctx, flags, os.Stdout) }); err != nil {
		t.Fatal(err)
	}
	if !met {
		t.Error("a limit was missed: see the table")
	}
}

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

// figure is one line of the table: what a scenario measured, and its limit.
type figure struct {
	scenario, what, measured, limit string
	ok                              bool
}

// table collects the figures and prints each as it comes.
type table struct {
	out      io.Writer
	scenario string
	figures  []figure
}

func (t *table) add(what, measured, limit string, ok bool) {
	t.figures = append(t.figures, figure{t.scenario, what, measured, limit, ok})
	fmt.Fprintf(t.out, "  %-5s %s: %s (%s)\n", mark(ok, "ok"), what, measured, limit)
}

// none is for something that must not happen.
func (t *table) none(what string, n int) { t.add(what, fmt.Sprint(n), "0", n == 0) }

// within is for something that must not take longer.
func (t *table) within(what string, took, most time.Duration) {
	t.add(what, round(took), "at most "+round(most), took <= most)
}

// holds is for something that must be true.
func (t *table) holds(what string, ok bool, found string) { t.add(what, found, "must hold", ok) }

// info is for a figure without a limit.
func (t *table) info(what, measured string) { t.add(what, measured, "no limit", true) }

// print prints the table and reports whether every limit was met.
func (t *table) print() bool {
	met := true
	w := tabwriter.NewWriter(t.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nSCENARIO\tWHAT\tMEASURED\tBAR\t")
	for _, f := range t.figures {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", f.scenario, f.what, f.measured, f.limit, mark(f.ok, ""))
		met = met && f.ok
	}
	w.Flush()
	return met
}

func mark(ok bool, good string) string {
	if ok {
		return good
	}
	return "WRONG"
}

func round(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}
