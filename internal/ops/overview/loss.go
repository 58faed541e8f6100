package overview

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// lossProblems returns a problem for each time that Redis was found to have lost data, for example after a restart
// without persistence. Kelpie cannot repair such a loss, so the problem stays until an operator silences it. Unlike
// other problems, it does not come back when that silence ends.
func (s *Snapshot) lossProblems(silences map[string]store.Silence) (all []Problem) {
	for _, l := range s.Losses {
		if l.Silenced && !silences[l.Key()].Until.After(s.At) {
			continue
		}
		server, extent := "Redis", "It was emptied, or went back by an unknown time."
		if l.Master != "" {
			server += " master " + l.Master
		}
		if l.Back > 0 {
			extent = "It went back by about " + span(max(l.Back.Round(time.Second), time.Second)) + "."
		}
		all = append(all, Problem{
			Key: l.Key(), Rule: RuleDataLoss,
			Title:  server + " has lost data, noticed on " + l.At.UTC().Format("2006-01-02 at 15:04:05 MST") + ".",
			Detail: extent + " Jobs may be missing, and finished jobs may run again.",
			Advice: "enqueue missing jobs again or restore a backup, and check schedules, limits and pauses; then: kelpie silence " + l.Key(),
		})
	}
	return all
}
