package store

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

// Keyed is the identity of a job that a caller sends under an idempotency key. The header keeps
// the digest as its option k for as long as the id is reserved. So a repeat can be told from
// another job under the same key, also when the payload is deleted.
type Keyed struct{ ID, Digest string }

// DigestOf returns a short hash of the content of a job.
func DigestOf(kind string, payload []byte) string {
	h := sha256.New()
	h.Write([]byte(kind + "\n"))
	h.Write(payload)
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:9])
}

// Peek returns the records, heads and starts of peek.lua for all ids, in several steps if the bodies are large.
func (c *Store) Peek(ctx context.Context, queue string, ids []any, startBytes int) (list, heads, starts Reply, err error) {
	for rest := ids; len(rest) > 0; rest = ids[len(list)/3:] {
		r, err := c.Run(ctx, PeekScript, queue, append([]any{startBytes}, rest...)...)
		if err != nil {
			return nil, nil, nil, err
		}
		records := r.List(2)
		if len(records) < 3 || len(records) > 3*len(rest) {
			return nil, nil, nil, fmt.Errorf("script peek: %d records for %d jobs", len(records)/3, len(rest))
		}
		list, heads, starts = append(list, records...), append(heads, r.List(3)...), append(starts, r.List(4)...)
	}
	return list, heads, starts, nil
}

// Headers returns the header of each job. It has no Kind if the job is gone or cannot be read.
func (c *Store) Headers(ctx context.Context, queue string, ids []any) ([]Header, error) {
	list, _, _, err := c.Peek(ctx, queue, ids, 0)
	headers := make([]Header, len(ids))
	for i := range len(list) / 3 {
		if h, err := parseHeader(list.Str(3 * i)); err == nil {
			headers[i] = h
		}
	}
	return headers, Wrap("read", queue, "", err)
}
