package agent

import (
	"net/http"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
)

// A line without the option name gets another schedule when its command is edited. Its pause must last.

// origin is what an edit of the command does not change.
type origin struct{ file, cron string }

// pausedAmong returns the origins of the paused ones of some schedules.
func (s *syncer) pausedAmong(names []string) (paused []origin) {
	for _, name := range names {
		var found struct{ Cron, State string }
		err := s.client.Load().call(s.ctx, request{method: http.MethodGet, path: "/schedules/" + name, out: &found})
		if err == nil && found.State == "paused" {
			paused = append(paused, origin{s.state.Files[name], found.Cron})
		}
	}
	return paused
}

// keepPauses pauses the new schedules that replace paused ones, and returns the others.
func (s *syncer) keepPauses(added []string, paused []origin, all []table.Line) (active []string) {
	for _, l := range all {
		if !slices.Contains(added, l.Schedule) {
			continue
		}
		if !slices.Contains(paused, origin{l.File, l.Cron}) {
			active = append(active, l.Schedule)
			continue
		}
		err := s.client.Load().call(s.ctx, request{method: http.MethodPost, path: "/schedules/" + l.Schedule + "/pause"})
		s.Log.Warn().Err(err).Str("line", l.Name).Msg("pausing this line, since it replaces a paused one")
	}
	return active
}
