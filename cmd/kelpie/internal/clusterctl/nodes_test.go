package clusterctl

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// at returns the node after so many heartbeats.
func at(beat int, n nodestore.NodeInfo) nodestore.NodeInfo {
	n.Session, n.Heartbeat = n.Name+"-1", time.Unix(1800000000, 0).Add(time.Duration(beat)*time.Second)
	return n
}

func TestWaitForNodesThatAreAliveAndTakeJobs(t *testing.T) {
	t.Parallel()
	works := func(name string) nodestore.NodeInfo { return nodestore.NodeInfo{Name: name, Workers: 5} }
	sweeps, drains := works("b"), works("c")
	sweeps.Sweeper, drains.Draining = true, true
	for name, tt := range map[string]struct {
		first, second []nodestore.NodeInfo
		names         []string
		want          string
	}{
		"two that beat, and one of them sweeps": {
			first: []nodestore.NodeInfo{at(1, works("a")), at(1, sweeps)}, second: []nodestore.NodeInfo{at(2, works("a")), at(2, sweeps)}},
		"one that has not beaten since may be dead": {
			first: []nodestore.NodeInfo{at(1, works("a")), at(1, sweeps)}, second: []nodestore.NodeInfo{at(1, works("a")), at(2, sweeps)},
			want: "1 of 2 nodes take jobs: b"},
		"so may the sweeper": {
			first:  []nodestore.NodeInfo{at(1, works("a")), at(1, works("d")), at(1, sweeps)},
			second: []nodestore.NodeInfo{at(2, works("a")), at(2, works("d")), at(1, sweeps)},
			want:   `no node is the sweeper: "kelpie sweeper" says why`},
		"one that drains takes none": {
			first: []nodestore.NodeInfo{at(1, drains), at(1, sweeps)}, second: []nodestore.NodeInfo{at(2, drains), at(2, sweeps)},
			want: "1 of 2 nodes take jobs: b"},
		"enough, but not the one that is named": {
			first: []nodestore.NodeInfo{at(1, works("a")), at(1, sweeps)}, second: []nodestore.NodeInfo{at(2, works("a")), at(2, sweeps)},
			names: []string{"a", "z"}, want: "not taking jobs: z"},
		"one that has only its name yet": {
			first: []nodestore.NodeInfo{at(1, nodestore.NodeInfo{Name: "a"}), at(1, sweeps)}, second: []nodestore.NodeInfo{at(2, nodestore.NodeInfo{Name: "a"}), at(2, sweeps)},
			want: "1 of 2 nodes take jobs: b"},
	} {
		t.Run(name, func(t *testing.T) {
			two := 2
			missing := (&nodeWait{want: &two}).missing(tt.names)
			if got, err := missing(tt.first); got == "" || err != nil {
				t.Errorf("at first sight: %q, %v", got, err)
			}
			if got, err := missing(tt.second); got != tt.want || err != nil {
				t.Errorf("%q, %v; want %q", got, err, tt.want)
			}
		})
	}
}

func TestADrainEndsWithTheLastJob(t *testing.T) {
	t.Parallel()
	busy, done := nodestore.NodeInfo{Name: "a", Active: 2, Draining: true}, nodestore.NodeInfo{Name: "a", Draining: true}
	silent, other := nodestore.NodeInfo{Name: "a", Version: "v0"}, nodestore.NodeInfo{Name: "b", Active: 9}
	anew := at(1, nodestore.NodeInfo{Name: "a", Active: 7})
	anew.Session = "a-2"
	replaced := at(1, busy)
	replaced.Session = "a-2"
	for name, tt := range map[string]struct {
		infos []nodestore.NodeInfo
		want  string
	}{
		"jobs are left":                                  {[]nodestore.NodeInfo{at(1, busy), at(1, other)}, "2 jobs on a"},
		"none is left":                                   {[]nodestore.NodeInfo{at(1, done), at(1, other)}, ""},
		"the node has not acknowledged it":               {[]nodestore.NodeInfo{at(1, silent)}, "a has not acknowledged the drain request"},
		"the node has ended":                             {[]nodestore.NodeInfo{at(1, other)}, ""},
		"it had to take a new session, and drains there": {[]nodestore.NodeInfo{replaced}, "2 jobs on a"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got, err := newDrainWait(NewNodes(), []nodestore.NodeInfo{at(0, silent)}).missing(tt.infos); got != tt.want || err != nil {
				t.Errorf("%q, %v; want %q", got, err, tt.want)
			}
		})
	}
	e := newDrainWait(NewNodes(), []nodestore.NodeInfo{at(0, silent)})
	if _, err := e.missing([]nodestore.NodeInfo{anew}); err == nil || !strings.Contains(err.Error(), "node a was restarted meanwhile") {
		t.Errorf("it was restarted, and takes jobs: %v", err)
	}
	for beat := range 2 * ackTimeoutBeats {
		if _, err := e.missing([]nodestore.NodeInfo{at(beat, silent)}); err != nil {
			if beat != ackTimeoutBeats || !strings.Contains(err.Error(), "a does not drain") || !errors.Is(e.stopped(t.Context(), nil, err), err) {
				t.Errorf("after %d heartbeats: %v", beat, err)
			}
			return
		}
	}
	t.Error("it waits for a node that never drains")
}

func TestABuildBetweenReleasesIsNamedByItsCommit(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]string{
		"v1.2.3": "v1.2.3", "v1.2.3-rc.1": "v1.2.3-rc.1", "": "",
		"v1.2.4-0.20261221063357-d97411db1333":       "v1.2.4-d97411d",
		"v1.2.4-0.20261221063357-d97411db1333+dirty": "v1.2.4-d97411d",
	} {
		if got := shortVersion(version); got != want {
			t.Errorf("%s is shown as %q, want %q", version, got, want)
		}
	}
}
