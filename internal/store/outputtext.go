package store

import (
	"context"
	"fmt"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
)

// A job can write text while it runs, its output, and a user can follow that text like a growing file. The writer
// and the follower may be on different machines, so the text goes through Redis. A long text loses its middle,
// which is called the cut. The hash "output" of a queue has these fields for each job (data format 1.8):
//
//	<id>           <enqueued ms> <token> <size> <start of the cut> <end of the cut> <h a handler, p a program>[ r]
//	<id> <number>  the 1,000 bytes from number * 1,000 on
//
// Blocks inside the cut are deleted. A text is ignored if it belongs to an earlier attempt, or to an earlier job
// with the same id. The field "outputs" of the hash "meta" tells the exchange script that the queue has such texts.
// If an older release deletes a job and leaves its text, lua/trim.lua finds that text.
//
// The mark r (format 1.9) says that the sweeper has deleted the text to make room. The cut then covers the whole
// text. The sorted set "texts" lists the jobs that have a text, so that lua/trimoutput.lua can find texts to
// delete.
//
// A text continues across a wait or a yield (format 1.10). Suppose that the attempt with the fence 71 writes 500
// bytes and waits for a signal. The exchange script then adds the mark w to the field. When attempt 95 writes at
// its offset 0, the text is stored at the offset 500, and the mark is removed. The field then ends with "71 500":
// the first fence, by which followers recognize the text, and the offset at which the current attempt began. If
// attempt 95 fails, the text has no w, so the next attempt begins a new text.

// OutputWrite is a piece of the output of an attempt.
type OutputWrite struct {
	ID, Token string
	IsProgram bool // a program wrote the text, so a caller that may only enqueue cannot read it
	joboutput.Piece

	Enqueued int64 // when the job was enqueued, in ms. With 0 Redis must read the job's whole body to find it.
}

// outputCalls is how many calls of WriteOutput a Store makes at a time. The limit leaves the other connections free
// for fetching jobs.
const outputCalls = 4

// WriteOutput stores pieces of output in their order. It returns an Ack for each piece, with the same meaning as in
// Report. A repeat is safe. The call also succeeds on a full Redis, which then stores only the size of the text.
func (c *Store) WriteOutput(ctx context.Context, queue string, writes []OutputWrite) ([]Ack, error) {
	select {
	case c.outputCalls <- struct{}{}:
		defer func() { <-c.outputCalls }()
	case <-ctx.Done():
		return nil, Wrap("write output", queue, "", fmt.Errorf("%w: earlier calls have no answer yet", jobdata.ErrUnreachable))
	}
	return c.runForAcks(ctx, AppendOutputScript, "write output", queue, len(writes), func(args []any, i int) []any {
		w, writer := writes[i], "h"
		if w.IsProgram {
			writer = "p"
		}
		if w.Enqueued > 0 {
			writer += strconv.FormatInt(w.Enqueued, 10)
		}
		return append(args, w.ID, w.Token, writer, w.Offset, w.Text)
	})
}

// OutputQuery says how much of a job's output a reader has already seen. The zero value asks for all of it.
type OutputQuery struct {
	Fence      int64 // OutputText.Fence of the text that the reader has seen
	From       int64 // the offset up to which it has seen that text
	NoPrograms bool  // treat the output of a program as if there were none
}

// OutputText is the state of a job, and its output.
type OutputText struct {
	State  jobdata.State
	Header jobdata.Header
	Fence  int64 // the fence of the attempt that began the text; 0 if no attempt is known
	From   int64 // the query's From, or 0 if the query was about a text with another fence

	// Pieces contains the new text, in up to two pieces. If a piece begins later than From, or later than the end
	// of the piece before it, the text in between was cut. A piece after a cut may be empty.
	Pieces []joboutput.Piece

	IsDeleted bool // the sweeper has deleted the text to make room, so the cut covers all of it

	version string // changes with each write, and at the start and the end of an attempt
}

// HasEnded reports whether the job has ended, so that the output is complete.
func (o OutputText) HasEnded() bool {
	return o.State == jobdata.Completed || o.State == jobdata.Dead || o.State == jobdata.Cancelled
}

// IsNews reports whether o contains anything new for the reader that sent q: more text, the end of the job, or the
// start of a new text.
func (o OutputText) IsNews(q OutputQuery) bool {
	return len(o.Pieces) > 0 || o.HasEnded() || o.Fence != q.Fence && q.From > 0
}

// ErrOnlyID is the jobdata.ErrNoJob for a job that has completed, and of which Redis keeps only the id.
var ErrOnlyID = fmt.Errorf("%w: it has ended, and only its id is left", jobdata.ErrNoJob)

// ReadOutput returns the state of a job, and the part of its output that q asks for. A piece never begins or ends
// inside a UTF-8 character. If the job is not in the queue, ReadOutput returns jobdata.ErrNoJob.
func (c *Store) ReadOutput(ctx context.Context, queue, id string, q OutputQuery) (OutputText, error) {
	r, err := RepeatRead(ctx, c, func() (Reply, error) {
		return c.Run(ctx, ReadOutputScript, queue, id, q.Fence, q.From, Flag(!q.NoPrograms))
	})
	o := OutputText{State: jobdata.State(r.Str(2)), Fence: r.Int(4), version: r.Str(5), From: r.Int(7)}
	const noText, deletedText = 0, 2
	o.IsDeleted = r.Int(11) == deletedText
	o.Header, _ = jobdata.ParseHeaderLine(r.Str(3)) // a job with a damaged header has no output
	switch {
	case err != nil:
	case o.Header.MovedTo != "":
		err = &MovedError{Queue: o.Header.MovedTo}
	case r.Status() == "NONE", o.Header.Removed:
		err = fmt.Errorf("%w: it has completed, was removed or cancelled, or never existed", jobdata.ErrNoJob)
	case o.State == jobdata.Completed && o.Header.Retention == 0 && r.Int(11) == noText:
		err = ErrOnlyID
	}
	if err != nil {
		return OutputText{}, Wrap("read output", queue, id, err)
	}
	before := joboutput.FromCharacter([]byte(r.Str(8)))
	if text := joboutput.WholeCharacters(before); len(text) > 0 {
		o.Pieces = append(o.Pieces, joboutput.Piece{Offset: o.From + int64(len(r.Str(8))-len(before)), Text: text})
	}
	if size, behind := r.Int(6), joboutput.FromCharacter([]byte(r.Str(10))); size > o.From {
		o.Pieces = append(o.Pieces, joboutput.Piece{Offset: size - int64(len(behind)), Text: behind})
	}
	return o, nil
}

// OutputPart is one update for a reader that follows a job's output. queue.OutputPart describes the fields.
type OutputPart struct {
	Text    string `json:"text"`
	Skipped int64  `json:"skipped"`
	Restart bool   `json:"restart"`
	Deleted bool   `json:"deleted,omitempty"`
}

// Show returns the lines that the part completes on a display.
func (p OutputPart) Show(d *joboutput.Display) string {
	if p.Deleted {
		return d.End() + joboutput.DeletedNote(p.Skipped) + "\n"
	}
	return d.Part(p.Skipped, p.Text)
}

// Parts converts o, the answer to the query q, into parts for a follower. It advances q, so that the next read
// continues after these parts.
func (o OutputText) Parts(q *OutputQuery) (parts []OutputPart) {
	isRestart := o.Fence != q.Fence && q.From > 0
	q.Fence, q.From = o.Fence, o.From
	for _, p := range o.Pieces {
		parts = append(parts, OutputPart{string(p.Text), p.Offset - q.From, isRestart, o.IsDeleted})
		q.From, isRestart = p.End(), false
	}
	if isRestart {
		return []OutputPart{{Restart: true}}
	}
	return parts
}

// Displayed returns the whole answer as text for a page, without control sequences.
func (o OutputText) Displayed() (text string) {
	var d joboutput.Display
	for _, part := range o.Parts(&OutputQuery{}) {
		text += part.Show(&d)
	}
	return text + d.End()
}

// TrimmedOutput is the result of TrimOutput.
type TrimmedOutput struct {
	More    bool  // the call has reached its limit before it could make room
	Deleted int   // jobs whose output was deleted to make room
	IsShort bool  // the server of the queue used over half of its memory when the call began
	First   int64 // when the next job in line to lose its output expires (ms); 0 if there is none
}

// TrimOutput deletes a bounded amount of output. It deletes the output of jobs without a retention once
// jobdata.KeepOutputFor has passed since their end. While Redis is short of memory, it also deletes the output of
// completed jobs that expire by the time expiringBy (ms). If expiringBy is 0, it deletes nothing to make room, and
// only reports whether memory is short.
func (c *Store) TrimOutput(ctx context.Context, queue string, expiringBy int64) (TrimmedOutput, error) {
	r, err := c.Run(ctx, TrimOutputScript, queue, expiringBy)
	if err != nil {
		return TrimmedOutput{}, Wrap("trim output", queue, "", err)
	}
	return TrimmedOutput{More: r.Int(2) == 1, Deleted: int(r.Int(3)), IsShort: r.Int(4) == 1, First: r.Int(5)}, nil
}
