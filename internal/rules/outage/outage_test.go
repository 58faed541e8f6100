package outage

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// world runs the processes a, b and c in steps of a second. A note reaches the others with a delay of one step.
// Each function gets the second and the name of a process, and may be nil.
type world struct {
	isDown    func(second int) bool
	isOff     func(second int, name string) bool // it starts again with what it has saved
	isAlone   func(second int, name string) bool // it hears nobody, and nobody hears it
	isRefused func(second int, name string) bool // by the receiver
	mute      string                             // the processes that cannot send an alert
}

// run returns the messages that the receiver has accepted, with their times.
func (w world) run(seconds int) string {
	start, names := time.Unix(1_000_000, 0), []string{"a", "b", "c"}
	alarms, saved, published := map[string]*Alarm{}, map[string]string{}, []Peer{}
	var got []string
	for second := range seconds {
		holds := func(f func(int, string) bool, name string) bool { return f != nil && f(second, name) }
		now, heard := start.Add(time.Duration(second)*time.Second), published
		published = nil
		for _, name := range names {
			if holds(w.isOff, name) {
				delete(alarms, name)
				continue
			}
			if alarms[name] == nil {
				alarms[name] = NewAlarm(!strings.Contains(w.mute, name), saved[name])
			}
			a, isAlone := alarms[name], holds(w.isAlone, name)
			peers := slices.DeleteFunc(slices.Clone(heard), func(p Peer) bool { return isAlone || p.Name == name })
			switch r, isDue := a.Look(now, w.isDown(second), name, peers); {
			case !isDue:
			case holds(w.isRefused, name):
				a.Sent(now, errors.New("refused"))
			case r.Until.IsZero():
				got = append(got, fmt.Sprintf("%d %s alert", second, name))
				a.Sent(now, nil)
			default:
				got = append(got, fmt.Sprintf("%d %s %v", second, name, r.Until.Sub(r.Since)))
				a.Sent(now, nil)
			}
			saved[name] = a.Lasting()
			if !isAlone {
				published = append(published, Peer{name, ParseNote(a.Note().String())})
			}
		}
	}
	return strings.Join(got, ", ")
}

// during returns a function that is true from the first second to the second, from the third to the fourth, and so on.
func during(edges ...int) func(int) bool {
	return func(second int) bool {
		passed, _ := slices.BinarySearch(edges, second+1)
		return passed%2 == 1
	}
}

func of(names string, edges ...int) func(int, string) bool {
	return func(second int, name string) bool { return strings.Contains(names, name) && during(edges...)(second) }
}

func TestAnOutageCausesOneAlertAndOneAllClear(t *testing.T) {
	t.Parallel()
	down := during(0, 180)
	for name, tt := range map[string]struct {
		world
		want string
	}{
		"three processes":           {world{isDown: down}, "65 a alert, 195 a 3m0s"},
		"one process":               {world{isDown: down, isOff: of("ab", 0)}, "65 c alert, 195 c 3m0s"},
		"failovers":                 {world{isDown: during(0, 50, 55, 110)}, ""},
		"two outages":               {world{isDown: during(0, 100, 200, 300)}, "65 a alert, 115 a 1m40s, 265 a alert, 315 a 1m40s"},
		"a short return":            {world{isDown: during(0, 100, 105, 300)}, "65 a alert, 315 a 5m0s"},
		"the first cannot alert":    {world{isDown: down, mute: "a"}, "65 b alert, 195 a 3m0s"},
		"the first dies before":     {world{isDown: down, isOff: of("a", 63)}, "65 b alert, 195 b 3m0s"},
		"the first dies afterwards": {world{isDown: down, isOff: of("a", 70)}, "65 a alert, 195 b 3m0s"},
		"the first is refused":      {world{isDown: down, isRefused: of("a", 0)}, "66 b alert, 196 b 3m0s"},
		"all are refused at first":  {world{isDown: down, isRefused: of("abc", 0, 100)}, "115 a alert, 195 a 3m0s"},
		"and during all of it":      {world{isDown: down, isRefused: of("abc", 0, 180)}, "195 a 3m0s"},
		"all restart":               {world{isDown: down, isOff: of("abc", 80, 85), isAlone: of("abc", 80, 183)}, "65 a alert, 195 a 3m0s"},
		"one returns much later":    {world{isDown: down, isOff: of("a", 80, 350)}, "65 a alert, 195 b 3m0s"},
		"one starts during it":      {world{isDown: down, isOff: of("a", 0, 100), isAlone: of("a", 0, 183)}, "65 b alert, 165 a alert, 195 a 3m0s"},
		"nobody hears the others":   {world{isDown: down, isOff: of("c", 0), isAlone: of("ab", 0)}, "65 a alert, 65 b alert, 195 a 3m0s, 195 b 3m0s"},
	} {
		if got := tt.run(400); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestAnAllClearThatStaysRefusedIsGivenUp(t *testing.T) {
	t.Parallel()
	if got := (world{isDown: during(0, 180), isRefused: of("abc", 100, 4200)}).run(5000); got != "65 a alert" {
		t.Errorf("got %q", got)
	}
}

func TestAPauseOfTheProcessIsNoOutage(t *testing.T) {
	t.Parallel()
	a, now := NewAlarm(true, "damaged"), time.Unix(1_000_000, 0)
	a.Look(now, true, "a", nil)
	a.Look(now.Add(time.Hour), true, "a", nil)
	if a.Note() != (Note{}) {
		t.Errorf("the note is %+v", a.Note())
	}
}
