// Package deadstore counts the dead jobs of a queue by cause, and reads each job only once.
//
// It divides the sorted set dead into chunks of up to 1,000 jobs, and stores the causes of each chunk in the
// queue's key causes. A summary loads these counts, checks them, reads the new jobs and the chunks that have
// changed, and stores the result for the next summary. For example, after one of a million dead jobs was retried, the
// next summary reads 999 jobs.
//
// The counts are only a cache. No script that moves a job maintains them, and each reader checks them against the set
// dead and the counters in meta. So it does no harm if they are old or lost, or if two readers store them at once.
//
// Not promised: a job that dies or leaves while a summary runs may or may not be counted by that summary.
package deadstore

import (
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

const (
	bytesPerSecond = 200_000 // Pause returns one second for so many bytes of stored counts
	jobsPerStep    = 160     // the most jobs that one call of count.lua is asked to read
	saveAfter      = 20_000  // a pass saves after so many jobs, so that an interrupted pass keeps its work
)

//go:embed count.lua
var source string

// Script runs the steps that Counter.Request asks for. Keys names the keys that the script needs for each queue.
var (
	Script = store.NewScript("count", source)
	Keys   = []string{"dead", "jobs", "tries", "meta", "saved", "causes"}
)

// Counter brings the counts of one queue up to date, in a pass of short steps. It does no I/O, so that the overview
// can send the steps of many queues in one call: it passes Request to Script, and the reply to Apply.
type Counter struct {
	counts
	step string // the function of count.lua that comes next, or "" after the pass
	now  int64  // the time of Redis when the pass began, in ms

	next    int        // the index of the chunk that the pass has reached
	unread  []position // jobs of that chunk whose causes are read next
	hasMore bool       // that chunk has further jobs behind unread

	stored    string // the value of the key causes, as far as the counter knows
	toStore   string // the counts as they were last encoded for a save
	sinceSave int    // how many jobs were read since toStore was encoded
	isAhead   bool   // the counts could not be stored, so the next pass continues with them instead of loading
}

// Begin starts a pass.
func (c *Counter) Begin() {
	c.step = "load"
	if c.isAhead {
		c.step = "check"
	}
}

// IsDone reports that no pass is under way.
func (c *Counter) IsDone() bool { return c.step == "" }

// Pause returns how long a caller that repeats passes should wait between them. Each pass loads and stores all
// counts, which takes noticeable time if there are thousands of causes.
func (c *Counter) Pause() time.Duration {
	return time.Duration(len(c.toStore)/bytesPerSecond) * time.Second
}

// Jobs returns how many jobs are counted.
func (c *Counter) Jobs() int { return c.size() }

// Tally returns the causes of the jobs that are counted.
func (c *Counter) Tally() Tally {
	all := Tally{}
	for _, ch := range c.Chunks {
		for _, cause := range ch.Causes {
			all.merge(cause)
		}
	}
	return all
}

// Request returns the two arguments of Script for the next step. A step may be repeated.
func (c *Counter) Request() []any {
	var input strings.Builder
	switch c.step {
	case "check":
		fmt.Fprint(&input, c.Removals, c.size())
		for _, ch := range c.Chunks {
			input.WriteString(" " + ch.Last.String())
		}
	case "ids":
		after := position{Score: "0"}
		if c.next > 0 {
			after = c.Chunks[c.next-1].Last
		}
		fmt.Fprintf(&input, "%d %s %s", chunkJobs, after, c.Chunks[c.next].Last)
	case "jobs":
		for _, p := range c.unread[:min(len(c.unread), jobsPerStep)] {
			input.WriteString(p.ID + " ")
		}
	case "save":
		input.WriteString(c.toStore)
	}
	return []any{c.step, input.String()}
}

// Apply takes the reply to Request.
func (c *Counter) Apply(r store.Reply) {
	switch c.step {
	case "load":
		c.counts, c.stored, c.step = decode(r.Str(0)), r.Str(0), "check"
		return
	case "check":
		c.applyCheck(r)
	case "ids":
		c.applyIDs(r)
	case "jobs":
		c.applyJobs(r)
	case "save":
		c.isAhead = r.Int(0) == 0
		if !c.isAhead {
			c.stored = c.toStore
		}
		if c.next == len(c.Chunks) {
			c.step = ""
			return
		}
	}
	c.step = c.nextStep()
}

// nextStep chooses the next step of the pass: to read the causes of the unread jobs, to save the counts, or to read
// the ids of the next chunk that may have changed. It returns "" if the pass is over.
func (c *Counter) nextStep() string {
	if len(c.unread) > 0 {
		return "jobs"
	}
	for c.next < len(c.Chunks) && !c.Chunks[c.next].IsDoubtful {
		c.next++
	}
	isComplete := c.next == len(c.Chunks)
	// Each save encodes all chunks. Their size grows with the number of causes, and so does the time between saves.
	if isComplete || c.sinceSave >= saveAfter+len(c.toStore)/10 {
		c.toStore, c.sinceSave = c.encode(), 0
		c.isAhead = len(c.toStore) > maxStored
		if !c.isAhead && c.toStore != c.stored {
			return "save"
		}
	}
	if isComplete {
		return ""
	}
	return "ids"
}

// applyCheck compares the counts with the present state of the set dead. It discards all chunks if dead jobs were
// edited, and otherwise marks the chunks that may have changed. If jobs have died after the last chunk, it adds a
// chunk for them.
func (c *Counter) applyCheck(r store.Reply) {
	edits, removals, newest, ranks := r.Str(0), r.Int(1), r.List(3), r.List(4)
	switch {
	case edits != c.Edits || edits == "" || len(newest) == 0:
		c.Chunks = nil
	case len(ranks) > 0:
		numbers := make([]int, len(ranks))
		for i := range ranks {
			numbers[i] = int(ranks.Int(i))
		}
		c.compare(numbers, removals)
	}
	c.Edits, c.Removals, c.now, c.next = edits, removals, r.Int(2), 0
	if len(newest) == 0 {
		return
	}
	if end := (position{newest.Str(1), newest.Str(0)}); len(c.Chunks) == 0 || end.isBehind(c.Chunks[len(c.Chunks)-1].Last) {
		c.Chunks = append(c.Chunks, uncounted(end))
	}
}

func (p position) ms() int64 {
	score, _ := strconv.ParseFloat(p.Score, 64) // Redis formats scores, so they parse
	return int64(score)
}

func (p position) isBehind(other position) bool {
	return p.ms() > other.ms() || p.ms() == other.ms() && p.ID > other.ID
}

// applyIDs takes the ids that are now in the range of the present chunk. If they are the jobs that the chunk has
// counted, the chunk is kept. Otherwise the next steps read the causes of these jobs again.
func (c *Counter) applyIDs(r store.Reply) {
	var jobs []position
	var digest uint64
	for pair := range slices.Chunk(r.List(0), 2) {
		p := position{pair.Str(1), pair.Str(0)}
		jobs, digest = append(jobs, p), digest+p.checksum()
	}
	ch, size := c.Chunks[c.next], int(r.Int(1))
	if size > 0 && size == ch.Size && digest == ch.Digest {
		ch.IsDoubtful = c.canGrow(ch)
		c.next++
		return
	}
	c.Chunks[c.next], c.unread, c.hasMore = uncounted(ch.Last), jobs, size > len(jobs)
	c.dropIfRead()
}

// canGrow reports whether further jobs can still die within the range of a chunk, for example because its last job
// died in the millisecond in which the pass began.
func (c *Counter) canGrow(ch *chunk) bool { return ch.Last.ms() >= c.now }

// dropIfRead removes the present chunk once the chunks before it have taken all its jobs.
func (c *Counter) dropIfRead() {
	if len(c.unread) == 0 && !c.hasMore {
		c.Chunks = slices.Delete(c.Chunks, c.next, c.next+1)
	}
}

// applyJobs counts the jobs that were just read. It adds them to the chunk before the present one, or to a new
// chunk if that chunk is full.
func (c *Counter) applyJobs(r store.Reply) {
	texts := map[string]string{}
	for fields := range slices.Chunk(r, 3) {
		p := c.unread[0]
		c.unread = c.unread[1:]
		if c.next == 0 || c.Chunks[c.next-1].Size >= chunkJobs {
			c.Chunks = slices.Insert(c.Chunks, c.next, &chunk{Causes: Tally{}})
			c.next++
		}
		ch := c.Chunks[c.next-1]
		ch.Last, ch.Size, ch.Digest = p, ch.Size+1, ch.Digest+p.checksum()
		ch.IsDoubtful = ch.IsDoubtful || c.canGrow(ch)
		c.sinceSave++
		h, _, _ := jobdata.ParseBody([]byte(fields.Str(0))) // a job that cannot be read counts too
		if fields.Str(0) == "" || h.Removed {               // as in listings, an id without a job does not count
			continue
		}
		job := Job{ID: p.ID, Kind: h.Kind, DiedAt: p.ms(), Failures: jobdata.ParseHistory(fields.Str(1)).Failures(), texts: texts}
		job.hasSaved, job.isRecent = fields.Int(2) == 1, job.DiedAt > c.now-time.Hour.Milliseconds()
		if h.Schedule != "" {
			job.schedule, job.tick = strings.Clone(h.Schedule), h.Due
		}
		ch.Causes.Add(job)
	}
	c.dropIfRead()
}
