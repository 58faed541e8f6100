package store

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// The hash progress has the pull worker and the progress of an attempt only while the attempt runs. An operator
// also wants to know which worker has completed a job, and how far a dead job had come. So the token of the last
// attempt, in the hash lines, can have a note behind it (format 1.10):
//
//	<fence> <session>;[<pull worker>][;<percent> <text>]
//
// The worker and the progress are URL-encoded, and so is each "-" in them. Older releases take the name of the
// node from the text before the last "-" of the session, so they ignore the note.

// unnamedWorker stands in a note for a pull worker whose name the node did not know. That can happen if the
// worker has sent its result to another node than the one that gave it the job.
const unnamedWorker = "*"

// LastAttempt is what the note says about the last attempt of a job that has ended.
type LastAttempt struct {
	IsPulled bool      // a pull worker ran the attempt
	Worker   string    // the name of that worker, if it is known
	Progress *Progress // the last report of a dead job, or nil
}

// lastAttemptNote returns the note for this result, or "" if there is nothing to note or the job will not be kept.
// If the note of a dead job lacks the progress, lua/exchange/settle.lua adds the progress that Redis has.
func (s *Result) lastAttemptNote(o *output) string {
	dies := s.Verb == OutcomeDead || s.Verb == OutcomeLastStall
	if !dies && s.claim.header.Retention == 0 {
		return ""
	}
	worker := escapeNote(WorkerOf(s.claim))
	if worker == "" && s.claim.reported.Load() {
		worker = unnamedWorker
	}
	switch {
	case dies && o.progress != nil:
		return ";" + worker + ";" + escapeNote(fmt.Sprintf("%g %s", o.progress.Percent, o.progress.Text))
	case worker != "":
		return ";" + worker
	}
	return ""
}

func escapeNote(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "-", "%2D") }

// ParseLastAttemptNote reads the note from a job's value in the hash lines. The note belongs to the job only
// if Header.ParseLastAttempt finds a node in that value.
func ParseLastAttemptNote(value string) (a LastAttempt) {
	head, _, _ := strings.Cut(value, "\n")
	_, note, _ := strings.Cut(head, ";")
	worker, report, _ := strings.Cut(note, ";")
	a.IsPulled = worker != ""
	if worker != unnamedWorker {
		a.Worker, _ = url.QueryUnescape(worker) // "" if it is damaged
	}
	report, _ = url.QueryUnescape(report)
	number, text, _ := strings.Cut(report, " ")
	if n, err := strconv.ParseFloat(number, 64); err == nil {
		a.Progress = &Progress{percent(n), text}
	}
	return a
}
