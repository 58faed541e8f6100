package input

import (
	"errors"
	"fmt"
	"io"

	"github.com/kelpiehq/kelpie/queue"
)

// A file or an upload can contain more jobs than fit in memory. So a bulk enqueue reads them in chunks, and sends
// each chunk to Redis. An invalid job does not end the reading. It stays in its chunk with its error and its line
// number, so that the caller can report it and go on.

// A chunk ends when it reaches one of these limits: a number of jobs, or the total size of their payloads.
const (
	ChunkJobs  = 1000
	chunkBytes = 4 << 20
)

// Item is one job of the input.
type Item struct {
	Place   Place
	Request queue.Request
	Key     string // the job's own idempotency key, see NewKeyedJobs
	Err     error  // why the job is invalid, or nil
	Warning error  // a fault that does not keep the job from being stored

	StopsGroup bool // the job is not stored, and later jobs of its group may depend on it; see Stops
}

// Chunk is some jobs in the order of the input.
type Chunk struct {
	Items []Item
	Bytes int64 // how much of the input has been read so far
	Err   error // the error that ended the reading, such as io.EOF
}

// NewJobs reads from r.
func NewJobs(r io.Reader) *Jobs { return &Jobs{Lines: NewLines(r), scope: InJob} }

// NewKeyedJobs is NewJobs for jobs that may have their own idempotency keys.
func NewKeyedJobs(r io.Reader) *Jobs { return &Jobs{Lines: NewLines(r), scope: InJob | withKey} }

// Chunk waits for one job, and returns it with the jobs that can be read without further waiting. So if a program
// writes one line a minute, each job is stored at once. base contains the defaults of the jobs. The chunk reuses
// the memory of spare, which may be nil.
func (t *Jobs) Chunk(base queue.Request, spare []Item) Chunk {
	c := Chunk{Items: spare[:0]}
	size := 0
	for {
		text, err := t.next()
		c.Bytes = t.bytes
		switch {
		case errors.Is(err, ErrLongLine), errors.Is(err, errOpenArray):
			c.Items = append(c.Items, Item{Place: t.place, Err: err})
			c.Items[len(c.Items)-1].forgetGroup(&base)
		case err != nil:
			c.Err = err
			return c
		default:
			c.Items = append(c.Items, Item{Place: t.place, Request: base})
			it := &c.Items[len(c.Items)-1] // a local variable would be allocated for each line
			it.Key, err = readJob(text, &it.Request, t.scope)
			if it.Err = t.locate(text, err); it.Err == nil {
				it.Warning = PrepareWebhook(&it.Request)
			} else {
				it.forgetGroup(&base)
			}
			size += len(it.Request.Payload)
		}
		if len(c.Items) >= ChunkJobs || size >= chunkBytes || len(c.Items) > 0 && !t.ready() {
			return c
		}
	}
}

// Place is the position of a job in the input, for error messages.
type Place struct {
	N       int // number of the job, from 1
	Line    int // the line in which the job begins
	Element int // its position in a JSON array, from 1; 0 outside an array
}

// To describes the places from p to last: "lines 3 to 5", "element 7 (line 1)".
func (p Place) To(last Place) string {
	lines := numbers("line", p.Line, last.Line)
	if p.Element == 0 || last.Element < p.Element {
		return lines
	}
	return numbers("element", p.Element, last.Element) + " (" + lines + ")"
}

func numbers(what string, first, last int) string {
	if first == last {
		return fmt.Sprintf("%s %d", what, first)
	}
	return fmt.Sprintf("%ss %d to %d", what, first, last)
}
