package blame

import "testing"

func TestMergeKeepsWhatEachSideHasCounted(t *testing.T) {
	t.Parallel()
	missed := func(r Streak, at Millis, points int) Streak {
		r.Miss(at, Miss{Points: points})
		return r
	}
	completed := func(r Streak, at Millis) Streak {
		r.Complete(at)
		return r
	}
	crashed := func(r Streak, start, at Millis) Streak {
		r.Miss(at, Miss{Points: CrashPoints, Took: at - start, IsCrash: true})
		return r
	}
	base := missed(Streak{}, 1, 5)
	for name, tt := range map[string]struct {
		one, other Streak
		want       int
	}{
		"only one has missed":          {missed(base, 2, 1), base, 6},
		"both have missed":             {missed(base, 2, 1), missed(base, 3, 4), 10},
		"both have seen one crash":     {crashed(base, 2, 4), crashed(base, 3, 5), 10},
		"both have seen two":           {crashed(base, 2, 3), crashed(base, 4, 5), 15},
		"a completion came last":       {missed(base, 2, 1), completed(base, 3), 0},
		"a miss came last":             {completed(base, 2), missed(base, 3, 1), 1},
		"one has begun a new streak":   {missed(base, 2, 4), missed(completed(base, 3), 4, 1), 1},
		"the stored streak is deleted": {missed(base, 2, 1), Streak{}, 1},
	} {
		if a, b := Merge(base, tt.one, tt.other), Merge(base, tt.other, tt.one); a.Points != tt.want || b.Points != tt.want {
			t.Errorf("%s: %d and %d points, want %d", name, a.Points, b.Points, tt.want)
		}
	}
}

func TestAPauseAndANameEndWithoutFurtherMisses(t *testing.T) {
	t.Parallel()
	var r Streak
	v := Compare(hour, []Streak{{}}, false)
	r.Miss(hour, Miss{Points: DoubtfulFrom})
	r.SetBehind(hour, v.IsBehind(&r), 0)
	if r.SetBehind(hour+second, true, hour+1); r.IsNamed(hour + second) {
		t.Error("it is named before it has tried again")
	}
	r.Miss(hour+2*second, Miss{Points: ErrorPoints})
	for after, want := range map[Millis][2]bool{minute: {true, true}, 2 * minute: {false, true}, 11 * minute: {}, -minute: {}} {
		if got := [2]bool{v.IsOpen(hour+after, &r), r.IsNamed(hour + after)}; got != want {
			t.Errorf("after %d ms it is open and named: %v, want %v", after, got, want)
		}
	}
}

func TestProbesDoubleWhileNoneMisses(t *testing.T) {
	t.Parallel()
	var p Probes
	var r Streak
	r.SetBehind(hour, true, 0)
	for i, want := range []int{0, 1, 1, 2, 4} {
		got := 0
		for p.Start(hour+Millis(i)*second, &r) {
			got++
		}
		if got != want {
			t.Errorf("%d jobs start after %d s, want %d", got, i, want)
		}
	}
}

func TestOnlyANameWithAProcessIDHasAHost(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"web-1:4711": "web-1:*", "web-1:1:04821337": "web-1:*", "10.0.0.1:7:1": "10.0.0.1:*", "web-1": "web-1", "web:": "web:", "web:*": "web:*", "": ""} {
		if got := HostOf(name); got != want || Worker(name).Worker() != name {
			t.Errorf("%q has the host %q, want %q", name, got, want)
		}
	}
}
