package dashboard

import (
	"context"
	"regexp"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A search for 4711 also lists a job whose payload contains the order number 147110, far from its start. The job's
// row must show the matching text with its surroundings, or the user cannot tell this job from the one that she
// looks for.

const (
	matchContext = 40       // bytes before and after the text that has matched
	matchedStart = 64 << 10 // bytes of each payload in which a page looks for that text
)

// match is a part of a payload or an error, with the text that a search has found in it.
type match struct{ Before, Text, After string }

func matchAt(text string, from, to int) *match {
	start, end := max(from-matchContext, 0), min(to+matchContext, len(text))
	m := match{text[start:from], view.Visible(text[from:to]), text[to:end]}
	if start > 0 {
		m.Before = "…" + strings.ToValidUTF8(m.Before, "") // the cut can split a character
	}
	if end < len(text) {
		m.After = strings.ToValidUTF8(m.After, "") + "…"
	}
	m.Before, m.After = view.Visible(m.Before), view.Visible(m.After)
	return &m
}

// errorMatch returns the place in the last error of a job that the selection has matched, or nil.
func (s selection) errorMatch(j queue.Record) *match {
	if s.Error == "" || len(j.Errors) == 0 {
		return nil
	}
	pattern, err := regexp.Compile("(?i)" + regexp.QuoteMeta(s.Error))
	if err != nil { // the text is not UTF-8
		return nil
	}
	if at := pattern.FindStringIndex(j.Errors[0].Error); at != nil {
		return matchAt(j.Errors[0].Error, at[0], at[1])
	}
	return nil
}

// readMatches finds the text of a search in the payloads of the list.
func (l *jobList) readMatches(ctx context.Context, s *store.Store, text string) error {
	if text == "" {
		return nil
	}
	l.matches = map[jobdata.JobRef]*match{}
	ids := map[string][]any{}
	for _, j := range l.jobs {
		ids[j.Queue] = append(ids[j.Queue], j.ID)
	}
	for name, some := range ids {
		jobs, err := s.Peek(ctx, name, some, matchedStart)
		if err != nil {
			return store.Wrap("search", name, "", err)
		}
		for i, j := range jobs {
			if payload, from, to := jobdata.FindText(j.PayloadStart, text); from >= 0 {
				l.matches[jobdata.JobRef{Queue: name, ID: some[i].(string)}] = matchAt(payload, from, to)
			}
		}
	}
	return nil
}
