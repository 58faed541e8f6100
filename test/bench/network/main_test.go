package main

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// A busy machine only makes calls slower, so the test can demand that none beats the delays.
func TestEachKindOfTrialIsMeasuredWithTheDelays(t *testing.T) {
	testkit.Slow(t)
	if why := cannotRun(); why != "" {
		testkit.NotApplicable(t, why)
	}
	var out, progress bytes.Buffer
	args := strings.Fields("-quick -json -rtt 2ms -sync 3 start busy-10 once flows slow-replica")
	if err := run(t.Context(), args, &out, &progress); err != nil {
		t.Fatalf("%v\n%s", err, progress.String())
	}
	var r report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil || len(r.Runs) != 1 {
		t.Fatalf("%v in %s", err, out.String())
	}
	const leastWriteMS = 2*2 + 3
	for _, label := range []string{kelpieName, "nats", "rabbitmq"} {
		if slices.ContainsFunc(r.Skipped, func(what string) bool { return strings.HasPrefix(what, label) }) {
			continue
		}
		got := r.Runs[0].Systems[label]
		if got[callCase][p50] < leastWriteMS || got["start"][p50] < leastWriteMS {
			t.Errorf("%s is faster than %d ms: %v", label, leastWriteMS, got)
		}
		if share := got["busy-10"][busy]; share <= 0 || share > 110 { // a handler counts whole when it ends
			t.Errorf("the workers of %s are busy for %v %% of the time", label, share)
		}
	}
	for _, name := range []string{"once", "flows", "slow-replica"} {
		if r.Runs[0].Systems[kelpieName][name][rate] <= 0 {
			t.Errorf("%s was not measured", name)
		}
	}
}

// A busy machine may shift time between the parts of a call, so the test demands only their sums.
func TestKelpieBenchFindsTheDelaysOfThreeMachines(t *testing.T) {
	testkit.Slow(t)
	if why := cannotRun(); why != "" {
		testkit.NotApplicable(t, why)
	}
	const roundTripMS, syncMS = 3, 20
	b := &bench{options: options{roundTrip: roundTripMS * ms}, progress: io.Discard}
	if err := b.prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	var r *measure.Report
	err := b.withHosts(t.Context(), syncMS*ms, func(h *hosts) error {
		three, err := machines.Start(t.Context(), h.group, h.servers, machines.Options{Kelpie: b.checkouts[0].kelpie, Prefix: kelpieName, Sync: h.sync, Failed: func(err error) { t.Error(err) }})
		if err != nil {
			return err
		}
		defer three.Close()
		r, err = measure.Run(t.Context(), measure.Options{Redis: three.URL, Measures: []string{"enqueue-bulk"}, Jobs: 5, Runs: 1})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	const write = 0.9 * (roundTripMS + syncMS)
	if d := r.Delays; d == nil || d.RoundTrip < 0.9*roundTripMS || d.RoundTrip+d.Sync < write || d.Call < 2*write {
		t.Errorf("it has found %+v", d)
	}
}

func TestAPeerThatIsMissingOrTooOldIsNamedAndSkipped(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	var b bench
	b.progress = io.Discard
	b.addPeer(t.Context(), peers[0])
	if err := os.WriteFile(filepath.Join(dir, "nats-server"), []byte("#!/bin/sh\necho nats-server: v2.9.10\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	b.addPeer(t.Context(), peers[0])
	want := []string{"nats: nats-server is missing. " + peers[0].hint, `nats: "nats-server: v2.9.10" is too old. ` + peers[0].hint}
	if !slices.Equal(b.report.Skipped, want) || len(b.peers) > 0 {
		t.Errorf("skipped %q, and kept %d peers", b.report.Skipped, len(b.peers))
	}
}

func TestTargetsAreMediansOfFiguresOfOneRun(t *testing.T) {
	r := report{RoundTrip: ms, Labels: []string{kelpieName, "nats", "rabbitmq"}}
	for _, callMS := range []float64{5, 10, 20} {
		r.Runs = append(r.Runs, runFigures{Sync: 2 * ms, Systems: turn{
			kelpieName: {callCase: {p50: callMS}, "start": {p50: 30, p99: 40}, "once": {rate: 2000}, "busy-10": {rate: 900, busy: 95}},
			"nats":     {"busy-10": {rate: 500}},
			"rabbitmq": {"busy-10": {rate: 1000}},
		}})
	}
	var out bytes.Buffer
	if err := r.write(&out); err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile(`  +`).ReplaceAllString(out.String(), " | ")
	for _, want := range []string{
		"one caller enqueues | median ms | 4 | 10 (5 to 20) | - | -",
		"median of a start, in calls | 1 | 3 (1.5 to 6) | at most 2.6 | 1.5 | missed",
		"steps of Once in the time of a call | 100 | 20 (10 to 40) | at least 12 | 20 | met",
		"faster peer, jobs of 10 ms | about 1 | 0.9 (0.9 to 0.9) | at least 0.95 | 1 | missed",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	if strings.Contains(text, "20 queues") {
		t.Errorf("it shows what was not measured:\n%s", text)
	}
}

func TestTheCommandLineIsChecked(t *testing.T) {
	for args, want := range map[string]string{
		"drian":            `case "drian"`,
		"-peers kelpie,rq": `peer "rq"`,
		"-sync 2,0.5":      `sync "0.5"`,
		"-rtt 0":           "above 0",
	} {
		if _, err := parse(strings.Fields(args), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parse(%q) = %v, want %q", args, err, want)
		}
	}
}
