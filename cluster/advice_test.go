package cluster

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
)

func TestTheSurvivorOfTwoDoesNotBlameItself(t *testing.T) {
	t.Parallel()
	for name, die := range map[string]func(*virtualNet, *peer){
		"a killed process": (*virtualNet).kill,
		"a dead machine":   func(e *virtualNet, p *peer) { e.cut(hostOf(p.Addr())); e.kill(p) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble(t, func(t *testing.T, e *virtualNet) {
				var j journal
				a := e.start("10.0.0.1", Config{Name: "a", Log: j.logger()})
				for range 3 { // the score of one death is still there at the next
					b := e.start("10.0.0.2", Config{Name: "b", Seeds: []string{"10.0.0.1"}, Log: journalNone()})
					within(t, time.Minute, "both see both", func() bool { return allSee([]*peer{a, b}, 2) })
					time.Sleep(8 * time.Second)
					die(e, b)
					time.Sleep(time.Minute)
					e.heal()
				}
				if a.Health().Warnings[Starved] > 0 || j.lines(`"level":"error"`) > 0 {
					t.Errorf("the survivor has logged:\n%s", j.String())
				}
			})
		})
	}
}

func TestANodeThatLosesHalfItsPacketsBlamesItself(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, e *virtualNet) {
		nodes := e.cluster(4, Fast, nil)
		var mu sync.Mutex
		random := rand.New(rand.NewPCG(1, 2))
		passes := func(from, to string) bool {
			mu.Lock()
			defer mu.Unlock()
			return from != "10.0.0.1" && to != "10.0.0.1" || random.IntN(2) == 0
		}
		e.rules(passes, passes)
		within(t, 5*time.Hour, "the warning", func() bool { return nodes[0].Health().Warnings[Starved] > 0 })
	})
}

func TestAdviceForAnApplicationNamesNoFlag(t *testing.T) {
	t.Parallel()
	for kind, text := range advice {
		if got := cmdnode.Advice(context.Background(), text); strings.Contains(got, "--") || strings.Contains(got, "Gossip-") {
			t.Errorf("%s: %s", kind, got)
		}
	}
	bubble(t, func(t *testing.T, e *virtualNet) {
		var j journal
		e.start("10.0.0.2", Config{Name: "vm2", Seeds: []string{"10.0.0.9"}, Log: j.logger()})
		within(t, time.Minute, "the advice", func() bool { return j.lines("Config.Advertise") > 0 })
	})
}
