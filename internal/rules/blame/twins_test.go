package blame

import (
	"slices"
	"testing"
)

// flaky makes jobs fail twice before they succeed.
func flaky(jobs []simJob) []simJob {
	for i := range jobs {
		jobs[i].failsFirst = 2
	}
	return jobs
}

// Each fault stands beside healthy cases that look like it.
func TestFaultsAndTheirHealthyTwins(t *testing.T) {
	t.Parallel()
	good := func(count int, time Millis) []simJob { return batch(count, "good", time, 0, 0) }
	long, poison, tenant := good(200, 20*second), batch(1, "poison", second, 30*second, 0), slices.Concat(batch(100, "discarded", 5, 0, 0), good(10, second))
	mostlyDiscarded := batch(1000, "discarded", 100, 0, 0)
	for i := 19; i < len(mostlyDiscarded); i += 20 {
		mostlyDiscarded[i].sort = "good"
	}
	someFlaky := batch(3600, "good", 100, 0, 2*second)
	for i := 0; i < len(someFlaky); i += 20 {
		someFlaky[i].failsFirst = 2
	}
	flakyAfter := func(first []simJob, count int) []simJob {
		return slices.Concat(first, flaky(batch(count, "good", 100, second, 0)))
	}
	for _, tt := range []struct {
		name      string
		setup     setup
		dead      int    // at most, in four runs
		held, end Millis // at most; an end of 0 is not checked
	}{
		{"one kill beside a busy node", setup{faults: team(2), jobs: good(8, 10*minute), slots: 4, kills: [][2]Millis{{minute, 0}}}, 0, 0, 12 * minute},
		{"a last attempt beside a stopping worker", setup{faults: team(2, "stops"), jobs: flaky(good(1, 100)), slots: 4}, 0, 6 * second, 0},
		{"eight of them", setup{faults: team(2, "stops"), jobs: flaky(good(8, 100)), slots: 4}, 0, 90 * second, 0},
		{"four of them", setup{faults: team(2, "stops"), jobs: flaky(good(4, 100)), slots: 4}, 0, 6 * second, 0},
		{"four while it ends a job", setup{faults: team(2, "stops"), sickFrom: second / 2, jobs: flakyAfter(good(5, 10*minute), 4), slots: 4}, 0, 11 * minute, 0},
		{"a last attempt beside a busy node", setup{faults: team(2), jobs: flakyAfter(good(7, 25*minute), 1), slots: 4}, 0, 6 * second, 0},
		{"four beside it", setup{faults: team(2), jobs: flakyAfter(good(7, 25*minute), 4), slots: 4}, 0, 25 * minute, 0},
		{"flaky jobs beside a stopping and a hanging worker", setup{faults: team(3, "stops", "hangs"), jobs: someFlaky, slots: 4}, 2, 6 * second, 0},
		{"one kill after failures", setup{faults: team(2), jobs: slices.Concat(batch(8, "bad", 5, 0, 0), batch(8, "good", 10*minute, 2*minute, 0)), slots: 4, kills: [][2]Millis{{3 * minute, 0}}}, 0, 0, 14 * minute},
		{"a crash loop with new names", setup{faults: team(3, "crashes"), jobs: long, slots: 2, renames: true}, 0, 0, 0},
		{"it begins late", setup{faults: team(3, "crashes"), jobs: long, slots: 2, renames: true, sickFrom: minute}, 0, 0, 0},
		{"the healthy ones are new too", setup{faults: team(3, "crashes"), jobs: long, slots: 2, renames: true, kills: [][2]Millis{{100, 1}, {100, 2}}}, 20, minute, 0},
		{"a deploy kills and renames all", setup{faults: team(3), jobs: good(48, 10*minute), slots: 4, renames: true, kills: [][2]Millis{{minute, 0}, {70 * second, 1}, {80 * second, 2}}}, 0, 0, 43 * minute},
		{"half are lost at once", setup{faults: team(4), jobs: good(64, 10*minute), slots: 4, renames: true, kills: [][2]Millis{{5 * minute, 0}, {5 * minute, 1}}}, 0, 0, 47 * minute},
		{"poison on new workers", setup{faults: team(3), jobs: poison, slots: 4, renames: true}, 0, 0, 0},
		{"poison on the only worker", setup{faults: team(1), jobs: slices.Concat(good(8, second), poison), slots: 4, renames: true}, 0, 0, 0},
		{"two of three fail a trickle of jobs", setup{faults: team(3, "fails", "fails"), jobs: batch(20, "good", 200, 0, second), slots: 4}, 0, 0, 0},
		{"one fails beside long jobs", setup{faults: team(3, "fails"), jobs: good(20, 10*minute), slots: 2}, 16, 0, 0},
		{"one discards all", setup{faults: team(3, "discards"), jobs: good(400, 200), slots: 4}, 80, 0, 0},
		{"a tenant is discarded", setup{faults: team(3), jobs: tenant, slots: 4}, 0, 0, 4 * second},
		{"the same beside a stopping worker", setup{faults: team(2, "stops"), jobs: tenant, slots: 4}, 0, 0, 4 * second},
		{"most are discarded beside it", setup{faults: team(2, "stops"), jobs: mostlyDiscarded, slots: 4}, 0, 0, 4 * second},
	} {
		var dead, open int
		var held, end Millis
		for seed := range uint64(4) {
			tt.setup.seed, tt.setup.stopsAt = seed, 6*hour
			run := simulate(tt.setup)
			got := run.outcome()
			dead, open, held, end = dead+got.dead, open+run.open, max(held, run.held), slices.Max(append(got.done, end))
			if run.poisonCrashes > 4 {
				t.Errorf("%s: one job has caused %d crashes", tt.name, run.poisonCrashes)
			}
		}
		t.Logf("%s: %d dead, %d open, held %d ms, ended after %d ms", tt.name, dead, open, held, end)
		if dead > tt.dead || open > 0 || held > tt.held || tt.end > 0 && end > tt.end {
			t.Errorf("%s: worse than allowed", tt.name)
		}
	}
}
