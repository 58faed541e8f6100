package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue"
)

// The rows that an application has committed to its outbox table become jobs only when a relay moves them to Redis.
// A relay must keep working through outages of the database and of Redis, and must tell operators when rows pile
// up. Run is that loop. It repeats a pass, which relays one batch of rows (pass.go), chooses the pause before the
// next pass, and keeps the counts and errors that Info reports.

const (
	defaultPoll  = 50 * time.Millisecond
	standbyPause = time.Second // the pause while another relay does the work
	firstPause   = 100 * time.Millisecond
	longestPause = 5 * time.Second // the longest pause after failures in a row
	fullPause    = 5 * time.Second // how long rows wait after their queue was full or their job ID was reserved
	passTimeout  = 30 * time.Second
	countEvery   = 10 * time.Second
	checkEvery   = time.Minute
	warnEvery    = time.Minute
)

// RelayOptions configures a Relay. The zero value suits production.
type RelayOptions struct {
	// Name identifies the outbox in logs, metrics and reported problems. Give all relays of one table the same
	// name. The default is the name of the table.
	Name string

	// Poll is the interval between two reads of an empty table, from 1 ms to 1 minute. The default is 50 ms.
	Poll time.Duration

	// Replicas is the number of Redis replicas that must have received a job before the relay deletes its row.
	// With the default, 0, the relay does not wait for replicas.
	Replicas int

	// Logger receives the relay's log. By default, warnings and errors go to stderr.
	Logger *slog.Logger
}

// Relay turns the committed rows of an outbox table into jobs in Redis, and deletes the rows. Call Run, or
// pass the relay to node.Node.AddRelay.
//
// Several relays can share a table, so that rows are still relayed if one relay crashes. They must all use the
// same Redis and prefix. The methods of a Relay are safe for concurrent use.
type Relay struct {
	db     *session
	table  table
	client *queue.Client
	opts   RelayOptions
	log    zerolog.Logger
	wake   chan struct{}

	passing      sync.Mutex // locked during a pass, and guards the fields up to mu
	queues       map[string]*queueState
	reader       reader
	written      map[int64]string // the uuids of the rows that were deleted or marked since the last read, by seq
	returns      int              // how many reads in a row have contained such a row
	checkedAt    time.Time
	countedAt    time.Time
	countTime    steadyTime
	countPause   time.Duration        // the least time between two counts
	recount      bool                 // bad or held rows have changed since the last count
	seenAt       map[string]time.Time // when a count first found the oldest rows, by uuid
	warnedAt     time.Time
	warnedFullAt time.Time
	warnedIDAt   time.Time

	mu   sync.Mutex
	info queue.OutboxInfo
}

// NewRelay returns a relay that reads the table t in db, and enqueues the jobs through client. It does no I/O
// and starts no goroutine. db must connect to the primary, with the privileges SELECT, UPDATE and DELETE. The
// error is queue.ErrBadInput if an argument is invalid.
func NewRelay(db *sql.DB, t Table, client *queue.Client, o RelayOptions) (*Relay, error) {
	v, err := t.resolve()
	switch {
	case err != nil:
		return nil, err
	case db == nil || client == nil:
		return nil, fmt.Errorf("database and client: must not be nil%w", jobdata.BadInput)
	case o.Poll != 0 && (o.Poll < time.Millisecond || o.Poll > time.Minute):
		return nil, fmt.Errorf("poll %v: must be 1ms to 1m%w", o.Poll, jobdata.BadInput)
	case o.Replicas < 0 || o.Replicas > math.MaxInt16:
		return nil, fmt.Errorf("replicas %d: must be 0 to %d%w", o.Replicas, math.MaxInt16, jobdata.BadInput)
	}
	o.Name, o.Poll = cmp.Or(o.Name, v.Name), cmp.Or(o.Poll, defaultPoll)
	s := &session{db: db}
	return &Relay{
		db: s, table: v, client: client, opts: o, log: logbridge.For(o.Logger).With().Str("outbox", o.Name).Logger(),
		wake: make(chan struct{}, 1), queues: map[string]*queueState{}, written: map[int64]string{}, info: queue.OutboxInfo{Name: o.Name},
		reader: reader{table: v, db: s, limit: maxReadRows, reserved: map[string]time.Time{}},
	}, nil
}

// Run relays rows until ctx ends, and then returns nil. After a failure of the database or of Redis, it logs a
// warning (at most one a minute) and retries. It returns an error only if the client is closed.
//
// Run also publishes the relay's Info for the dashboard and "kelpie top". They report a problem if no relay
// with this name has run for 2 minutes.
func (r *Relay) Run(ctx context.Context) error {
	defer logbridge.Flush(zerolog.Logger{}, r.opts.Logger)
	var announcing sync.WaitGroup
	defer announcing.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	announcing.Go(func() { r.announce(running) })
	defer r.waitForSends()
	for failures, why := 0, polled; ; {
		began := time.Now()
		result, err := r.pass(ctx, why)
		why = polled
		pause, wake := r.opts.Poll-time.Since(began), r.wake
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(result.redisErr, queue.ErrClosed):
			return result.redisErr
		case err != nil:
			pause, wake = pauseAfter(failures), nil
			failures++
		default:
			failures, pause = 0, result.pause(pause)
			// ignore Wake, or a busy application would cause one slow read after another
			if result.read > 0 && result.readTime > 0 && pause > r.opts.Poll {
				wake = nil
			}
		}
		if pause <= 0 {
			continue
		}
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
		case <-wake:
			why = woken
		case <-timer.C:
		}
		timer.Stop()
	}
}

func pauseAfter(failures int) time.Duration { return min(firstPause<<min(failures, 8), longestPause) }

// Wake makes Run read the table at once. Call it after a commit, so that the new jobs need not wait for the
// next poll. It never blocks.
func (r *Relay) Wake() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Flush relays all rows that can be relayed, and then returns. Use it in place of Run, for example in a test.
// Only bad rows and rows that wait (see the package comment) are left in the table.
//
// Flush stops at the first failure of the database or of Redis, and returns queue.ErrQueueFull if a queue is
// full. If it finds a bad row, it relays all other rows, and then returns the error of the bad row, which is
// queue.ErrBadInput. In the same way it returns queue.ErrReserved if a row waits for a reserved ID.
func (r *Relay) Flush(ctx context.Context) error {
	r.passing.Lock()
	r.returns = 0
	for uuid := range r.reader.reserved {
		r.reader.reserved[uuid] = time.Now()
	}
	r.passing.Unlock()
	var bad, waiting error
	for {
		result, err := r.pass(ctx, flushed)
		if err = cmp.Or(err, result.redisErr, result.fullErr, result.stuck); err != nil {
			return err
		}
		if bad, waiting = cmp.Or(bad, result.bad), cmp.Or(waiting, result.waiting); result.read == 0 && !result.more {
			return cmp.Or(bad, waiting)
		}
	}
}

// Info returns the state of the relay without any I/O. While Run is running, the counts of rows are at most 10
// s old, or up to a minute old if the table is so large that counting is slow.
func (r *Relay) Info() queue.OutboxInfo {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.info
}

func (r *Relay) update(change func(*queue.OutboxInfo)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.info)
}

// report records the end of a pass in Info and in the log. err is the error of the database, or nil.
func (r *Relay) report(result passResult, err error) {
	failed := cmp.Or(err, result.redisErr, result.stuck)
	lasting, text, full := failed, "", ""
	for name, q := range r.queues {
		lasting = cmp.Or(lasting, q.err)
		if q.full && (full == "" || name < full) {
			full = name
		}
	}
	if result.fullErr != nil && time.Since(r.warnedFullAt) >= warnEvery {
		r.warnedFullAt = time.Now()
		r.log.Warn().Err(result.fullErr).Msg("rows wait in the outbox until their queue has room")
	}
	if result.waiting != nil && time.Since(r.warnedIDAt) >= warnEvery {
		r.warnedIDAt = time.Now()
		r.log.Warn().Err(result.waiting).Msg("a row waits in the outbox until its id is free")
	}
	if lasting != nil {
		text = jobdata.Shorten(lasting.Error(), 300)
	}
	recovered := false
	r.update(func(info *queue.OutboxInfo) {
		recovered = info.Error != "" && text == ""
		if info.Error, info.FullQueue = text, full; failed != nil {
			info.Errors++
		}
	})
	switch {
	case recovered && !r.warnedAt.IsZero():
		r.warnedAt = time.Time{}
		r.log.Info().Msg("outbox is relayed again")
	case failed != nil && time.Since(r.warnedAt) >= warnEvery:
		r.warnedAt = time.Now()
		r.log.Warn().Err(failed).Msg("cannot relay the outbox; its rows wait")
	}
}

// check repeats Table.Check if the last successful check is older than checkEvery.
func (r *Relay) check(ctx context.Context) error {
	if time.Since(r.checkedAt) < checkEvery {
		return nil
	}
	warnings, err := r.table.check(ctx, r.db)
	if err != nil {
		return err
	}
	r.checkedAt = time.Now()
	if text := strings.Join(warnings, "; "); text != r.Info().Warning {
		r.update(func(info *queue.OutboxInfo) { info.Warning = text })
		if text != "" {
			r.log.Warn().Str("warning", text).Msg("a setting of the database can hide rows")
		}
	}
	return nil
}

// count counts the rows for Info every 10 s, and sooner if the bad or held rows have changed. It leaves countPause
// between two counts, so that slow counts do not keep the database busy. If the argument "now" is true, a count
// after such a change does not wait for that pause.
func (r *Relay) count(ctx context.Context, now bool) error {
	began := time.Now()
	if age := began.Sub(r.countedAt); age < max(countEvery, r.countPause) && (!r.recount || !now && age < r.countPause) {
		return nil
	}
	c, err := r.table.count(ctx, r.db, r.reader.reserved, 2*r.reader.passed+10*maxReadRows)
	if err != nil {
		return fmt.Errorf("count the rows of %s: %w", r.table.Name, err)
	}
	r.countedAt, r.countPause, r.recount = time.Now(), min(restFactor*r.countTime.since(began), longestRest), false
	r.reader.lastBad = c.lastBad
	seenAt := map[string]time.Time{}
	age := func(uuid string, ms int64) int64 { // an application can write any created_at
		if uuid == "" {
			return ms
		}
		seenAt[uuid] = cmp.Or(r.seenAt[uuid], began)
		return max(ms, began.Sub(seenAt[uuid]).Milliseconds())
	}
	r.update(func(info *queue.OutboxInfo) {
		info.Pending, info.OldestMS, info.Bad = c.Pending, age(c.oldest, c.OldestMS), c.Bad
		info.Held, info.HeldMS, info.Reserved = c.Held, age(c.firstHeld, c.HeldMS), c.reserved
	})
	r.seenAt = seenAt
	return nil
}
