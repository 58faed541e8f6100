package deadstore

import (
	"compress/gzip"
	"encoding/json"
	"hash/crc64"
	"io"
	"slices"
	"strings"
)

// The counts of one summary are stored in Redis, so that the next summary need not read all dead jobs again.
// Between two summaries, operators retry and remove some of these jobs. So the counts are stored in chunks, each
// with its number of jobs and a checksum of their ids. With these two values the next summary finds the chunks that
// have changed, and reads only those.

const (
	chunkJobs = 1000    // the most jobs in a chunk
	maxStored = 8 << 20 // the most bytes that are stored; only hundreds of thousands of causes need more
)

// counts is the value of the key causes, as compressed JSON.
type counts struct {
	Edits    string // changes when dead jobs are edited or arrive from another queue
	Removals int64  // how many dead jobs were ever retried or deleted, when the last pass began
	Chunks   []*chunk
}

// chunk counts the dead jobs behind the previous chunk, up to and including the position Last.
type chunk struct {
	Last   position
	Size   int
	Digest uint64 // the sum of the checksums of its jobs' positions
	Causes Tally

	// IsDoubtful says that the jobs may have changed, so that their ids must be compared with Digest.
	IsDoubtful bool `json:",omitempty"`
}

// position is the place of a job in the sorted set dead.
type position struct{ Score, ID string }

func (p position) String() string { return p.Score + " " + p.ID }

var crcTable = crc64.MakeTable(crc64.ECMA)

func (p position) checksum() uint64 { return crc64.Checksum([]byte(p.String()), crcTable) }

// uncounted returns a chunk whose jobs must all be read.
func uncounted(last position) *chunk { return &chunk{Last: last, IsDoubtful: true} }

func (c *counts) size() (jobs int) {
	for _, ch := range c.Chunks {
		jobs += ch.Size
	}
	return jobs
}

// compare marks the chunks that have changed, or may have changed. ranks contains, for each chunk, how many dead
// jobs Redis now has up to the end of that chunk. removals is the number of dead jobs that were ever retried or
// deleted.
//
// A chunk whose size has changed must be read again. A chunk of the same size is normally unchanged, but it can
// have lost one job and gained another after the clock of Redis was set back. The number of removals rules that
// out. For example, if the queue has counted 3 removals since the last pass, and the chunks together have shrunk by
// 3 jobs, no other chunk has lost a job. If the two numbers differ, the ids of all chunks must be checked.
func (c *counts) compare(ranks []int, removals int64) {
	lost, start := int64(0), 0
	for i, ch := range c.Chunks {
		size := ranks[i] - start
		start = ranks[i]
		if size == ch.Size {
			continue
		}
		if !ch.IsDoubtful {
			lost += int64(max(ch.Size-size, 0))
		}
		c.Chunks[i] = uncounted(ch.Last)
	}
	if lost != removals-c.Removals {
		for _, ch := range c.Chunks {
			ch.IsDoubtful = true
		}
	}
}

// encode returns the value for the key causes, or "" if there is nothing to store.
func (c *counts) encode() string {
	if len(c.Chunks) == 0 {
		return ""
	}
	var out strings.Builder
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // the level is valid
	_ = json.NewEncoder(w).Encode(c)                  // neither these types nor a Builder can fail
	_ = w.Close()
	return out.String()
}

// decode parses the value of the key causes. It returns empty counts for a value that is missing or damaged.
func decode(stored string) counts {
	r, err := gzip.NewReader(strings.NewReader(stored))
	if err != nil {
		return counts{}
	}
	text, err := io.ReadAll(r) // checks the checksum
	var c counts
	if err != nil || json.Unmarshal(text, &c) != nil || slices.Contains(c.Chunks, nil) {
		return counts{}
	}
	return c
}
