package store

import (
	"context"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A list of jobs shows the kind, the errors and perhaps the first bytes of each payload. The header of a job and
// its payload are one value in Redis, so a plain read of 100 large jobs would send all their payloads over the
// network. lua/peek.lua cuts them inside Redis, and returns only the small parts.

// Peeked is what a list shows of a job. It has at most the start of the payload.
type Peeked struct {
	Header       string // the first line of the stored body, without its newline
	PayloadSize  int64  // in bytes; negative if the job does not exist
	PayloadStart string
	History      string // its failed attempts: see jobdata.ParseHistory
	LogHead      string // the first line of its stored log, which names the attempt that wrote it
}

// Peek reads a Peeked for each id, in the same order, with the first startBytes of each payload.
// It takes several calls if the jobs are large.
func (c *Store) Peek(ctx context.Context, queue string, ids []any, startBytes int) ([]Peeked, error) {
	const fieldsPerJob = 3
	jobs := make([]Peeked, 0, len(ids))
	for len(jobs) < len(ids) {
		rest := ids[len(jobs):]
		r, err := c.Run(ctx, PeekScript, queue, append([]any{startBytes}, rest...)...)
		if err != nil {
			return nil, err
		}
		records, heads, starts := r.List(2), r.List(3), r.List(4)
		count := len(records) / fieldsPerJob
		if count == 0 || count > len(rest) {
			return nil, fmt.Errorf("script peek: %d records for %d jobs", count, len(rest))
		}
		for i := range count {
			record := records[fieldsPerJob*i:]
			jobs = append(jobs, Peeked{
				Header: record.Str(0), PayloadSize: record.Int(1), History: record.Str(2),
				PayloadStart: starts.Str(i), LogHead: heads.Str(i),
			})
		}
	}
	return jobs, nil
}

// Headers returns the header of each job. Kind is "" in the header of a job that is gone or cannot be
// parsed.
func (c *Store) Headers(ctx context.Context, queue string, ids []any) ([]jobdata.Header, error) {
	jobs, err := c.Peek(ctx, queue, ids, 0)
	headers := make([]jobdata.Header, len(ids))
	for i, job := range jobs {
		if h, err := jobdata.ParseHeaderLine(job.Header); err == nil {
			headers[i] = h
		}
	}
	return headers, Wrap("read", queue, "", err)
}
