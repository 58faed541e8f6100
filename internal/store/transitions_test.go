package store

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// places are the keys that say where a job is.
var places = strings.Fields("waiting fifo gaps delayed active dead completed cancelled")

// moves returns the commands in Lua that change a place or delete a job.
func moves(code string) (found []string) {
	code = strings.ReplaceAll(comment.ReplaceAllString(code, ""), "call('ZREM', waiting, '')", "") // the opener changes nothing
	for _, c := range aCall.FindAllStringSubmatch(code, -1) {
		command, key := c[1], c[2]
		hidden := !slices.Contains(strings.Fields(keyNames), key) && command != "EXPIRE" && command != "PERSIST" // a variable may be any key
		if slices.Contains(writers, command) && (hidden || slices.Contains(places, key) || key == "jobs" && command != "HSET") {
			found = append(found, command+" "+key)
		}
	}
	return append(found, regexp.MustCompile(`\b(plan|plan_all|defer)\(`).FindAllString(code, -1)...)
}

// A feature that must act on a change of state then has one place to do so, and the two short paths.
func TestOnlyTransitionsAndTheShortPathsMoveJobs(t *testing.T) {
	t.Parallel()
	if found := moves(Source("prelude")); found != nil {
		t.Errorf("the prelude moves jobs: %q", found)
	}
	var short []string
	for _, s := range AllScripts() {
		source := Source(s.Name)
		if s == PushScript { // all of it is a short path
			short = append(short, s.Name)
			continue
		}
		for _, path := range aShortPath.FindAllString(source, -1) {
			if moves(path) != nil {
				short = append(short, s.Name)
			}
		}
		if found := moves(aShortPath.ReplaceAllString(source, "")); found != nil {
			t.Errorf("%s moves jobs by itself: %q; call a function of transitions.lua", s.Name, found)
		}
		if strings.Contains(s.Text(), "local function defer(") && !strings.Contains(source, "write_moves()") {
			t.Errorf("%s plans moves and does not call write_moves", s.Name)
		}
	}
	if want := []string{"push", "exchange"}; !slices.Equal(short, want) {
		t.Errorf("the short paths that move jobs are in %v, want %v", short, want)
	}
}
