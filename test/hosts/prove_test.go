package hosts

import (
	"context"
	"errors"
	"net/http/httptest"
	"reflect"
	"slices"
	"testing"
	"time"
)

// visit calls as a node does for a job: from its address, and with so much patience.
func visit(t *testing.T, l calls, id, from, ms string, patience time.Duration) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	r := httptest.NewRequestWithContext(ctx, "POST", "/?ms="+ms, nil)
	r.RemoteAddr = from + ":40000"
	r.Header.Set("Webhook-Id", id)
	w := httptest.NewRecorder()
	l.ServeHTTP(w, r)
	return w.Code
}

func TestCallsTellWhoWaitedForAnAnswer(t *testing.T) {
	t.Parallel()
	l, start := newCalls(), time.Now()
	visit(t, l, "done", "10.0.0.1", "0", time.Minute)
	visit(t, l, "left", "10.0.0.1", "60000", time.Millisecond) // its node died
	visit(t, l, "left", "10.0.0.2", "0", time.Minute)
	visit(t, l, "lost", "10.0.0.2", "60000", time.Millisecond)

	if got := l.unanswered([]string{"done", "left", "lost", "never"}); !reflect.DeepEqual(got, []string{"lost", "never"}) {
		t.Errorf("unanswered: %q", got)
	}
	if got := len(l.cut("", start)); got != 2 {
		t.Errorf("%d calls were cut off, want 2", got)
	}
	if got := l.repeated(start); got != 1 {
		t.Errorf("%d calls were for a job that had been called for, want 1", got)
	}
	cut := l.cut("10.0.0.1", start)
	if len(cut) != 1 || cut[0].ID != "left" {
		t.Fatalf("10.0.0.1 broke off %+v", cut)
	}
	starts := l.starts(cut[0].End.Add(-time.Microsecond), "10.0.0.1")
	if len(starts) != 2 || starts["left"].IsZero() {
		t.Errorf("starts on other hosts: %v", starts)
	}
	if len(l.open("10.0.0.1", time.Now())) > 0 {
		t.Error("calls are open that have ended")
	}
}

func TestACallWithoutAJobIsRefused(t *testing.T) {
	t.Parallel()
	l := newCalls()
	if code := visit(t, l, "", "10.0.0.1", "0", time.Minute); code != 400 {
		t.Errorf("without an id: %d", code)
	}
	if code := visit(t, l, "a", "10.0.0.1", "soon", time.Minute); code != 400 || len(l.unanswered([]string{"a"})) != 1 {
		t.Errorf("without a time: %d, or it counts as delivered", code)
	}
}

func TestTheTableTellsAMissedLimit(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		fill func(*table)
		met  bool
	}{
		"nothing that must not happen":      {func(t *table) { t.none("lost", 0) }, true},
		"something that must not":           {func(t *table) { t.none("lost", 1) }, false},
		"in time":                           {func(t *table) { t.within("back", time.Second, time.Second) }, true},
		"late":                              {func(t *table) { t.within("back", 2*time.Second, time.Second) }, false},
		"one limit missed among others":     {func(t *table) { t.none("lost", 1); t.none("cut", 0) }, false},
		"a figure without a limit is shown": {func(t *table) { t.info("took", "1h") }, true},
	} {
		tab := &table{out: t.Output()}
		tt.fill(tab)
		if got := tab.print(); got != tt.met {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestScenariosAreChosenByTheirNumbers(t *testing.T) {
	t.Parallel()
	var got []string
	for _, s := range (options{scenarios: "1,7"}).chosen() {
		got = append(got, s.number)
	}
	if !slices.Equal(got, []string{"1", "7"}) {
		t.Errorf("chosen: %q", got)
	}
	if len((options{}).chosen()) != len(scenarios) {
		t.Error("not all scenarios run where none is named")
	}
}

func TestAnErrorEndsAStep(t *testing.T) {
	t.Parallel()
	broken, calls := errors.New("broken"), 0
	err := try(func() {
		await(t.Context(), "third try", time.Minute, time.Millisecond, func() bool {
			calls++
			if calls < 3 {
				check(broken)
			}
			return true
		})
		must(0, broken)
		calls = 0
	})
	if !errors.Is(err, broken) || calls != 3 {
		t.Errorf("error %v after %d calls", err, calls)
	}
}
