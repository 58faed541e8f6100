package overview

import (
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// Headline says in one sentence whether something needs an operator. It is "All is well" only if there is no problem,
// no node has just died, and nothing is unknown.
func (s *Snapshot) Headline() string {
	if s.Err != nil {
		return "Redis cannot be read"
	}
	parts := filter([]string{s.problemsText(), s.deathsText(), s.unknownText()}, func(text string) bool { return text != "" })
	switch {
	case len(parts) > 0:
		return strings.TrimSuffix(sentence(strings.Join(parts, "; ")), ".")
	case s.Counting.Any():
		return "Still counting"
	}
	return "All is well"
}

func (s *Snapshot) problemsText() string {
	switch n := len(s.Problems); {
	case n == 0:
		return ""
	case n == 1:
		return "one thing needs you"
	case n < 10:
		return []string{"two", "three", "four", "five", "six", "seven", "eight", "nine"}[n-2] + " things need you"
	}
	return count(int64(len(s.Problems)), "thing") + " need you"
}

// deathsText names the nodes that have died too recently for a problem, which waits so that a reboot wakes nobody.
func (s *Snapshot) deathsText() string {
	if len(s.died) == 0 {
		return ""
	}
	running := len(filter(s.Nodes, func(n Node) bool { return n.State == Running || n.State == Draining }))
	are, have := "are", "have"
	if running == 1 {
		are = "is"
	}
	if len(s.died) == 1 {
		have = "has"
	}
	return fmt.Sprintf("%d of %s %s running: %s %s died", running, count(int64(running+len(s.died)), "node"), are, firstNames(s.died), have)
}

func (s *Snapshot) unknownText() string {
	unknown := view.Map(s.Unknown, func(u Unknown) string { return u.What })
	if s.Flows.Unchecked {
		unknown = append(unknown, "some flows")
	}
	if len(unknown) == 0 {
		return ""
	}
	return "the state of " + strings.Join(unknown, " and of ") + " is unknown"
}
