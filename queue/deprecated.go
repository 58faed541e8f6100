package queue

import (
	"context"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// Deprecated: the protocol between nodes and Redis may change with any release.
type (
	Beat        = store.Heartbeat
	Beats       = store.HeartbeatReply
	Condemned   = store.MarkDeadResult
	Due         = sweepstore.Due
	Exchange    = store.Fetch
	Exchanged   = store.FetchReply
	FencedError = store.FencedError
	Holders     = sweepstore.Holders
	LogEntry    = store.LogEntry
	LogMove     = store.LogMove
	Promoted    = sweepstore.Promoted
	Reclaimed   = sweepstore.Reclaimed
	Repaired    = sweepstore.Repaired
	Settlement  = store.Result
	Soundness   = sweepstore.CountCheck
	TrimCursor  = sweepstore.TrimCursor
	Trimmed     = sweepstore.Trimmed
	Verb        = store.Outcome
	Verdict     = store.Ack
)

// Deprecated: the protocol between nodes and Redis may change with any release.
const (
	Absent       = store.Absent
	Alive        = store.Alive
	Ceased       = store.AckCancelled
	Done         = store.Done
	MaxDead      = store.MaxDead
	MaxSettle    = store.MaxSettle
	Overrun      = store.Overrun
	PromoteBatch = sweepstore.PromoteBatch
	ReclaimBatch = sweepstore.ReclaimBatch
	Settled      = store.AckSettled
	Stale        = store.AckStale
	VerbComplete = store.OutcomeComplete
	VerbDead     = store.OutcomeDead
	VerbRelease  = store.OutcomeRelease
	VerbRetry    = store.OutcomeRetry
	VerbSnooze   = store.OutcomeSnooze
	VerbUnserved = store.OutcomeNoHandler
)

// Deprecated: for nodes only; it may change with any release.
type Session struct{ *store.Session }

// Deprecated: for nodes and operators only; it may change with any release.
func (s *Session) Exchange(ctx context.Context, queue string, x Exchange) (*Exchanged, error) {
	return s.Fetch(ctx, queue, x)
}

// Deprecated: for nodes and operators only; it may change with any release.
func Commands() []string { return store.Commands() }

// Deprecated: for nodes and operators only; it may change with any release.
func Fit(all []*Settlement) int { return store.Fit(all) }

// Deprecated: for nodes and operators only; it may change with any release.
func NodeName(session string) string { return store.NodeName(session) }

// Deprecated: for nodes and operators only; it may change with any release.
func Scripts() map[string]string { return store.Scripts() }

// Deprecated: for nodes and operators only; it may change with any release.
func (s *Session) Poll(ctx context.Context, on *Client, queue string, x Exchange, wait time.Duration) (*Exchanged, error) {
	return s.Session.Poll(ctx, on.store, queue, x, wait)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Holders(ctx context.Context, queues []string) []Holders {
	return sweepstore.Of(c.store).Holders(ctx, queues)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Sessions(ctx context.Context) (live map[string]int64, condemned map[string]int64, err error) {
	return sweepstore.Of(c.store).Sessions(ctx)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Roster(ctx context.Context) (queues []string, condemned map[string]int64, err error) {
	return sweepstore.Of(c.store).Registry(ctx)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Audit(ctx context.Context, queue string, epoch int64) (Repaired, error) {
	return sweepstore.Of(c.store).Audit(ctx, queue, epoch)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Sound(ctx context.Context, queues []string) []Soundness {
	return sweepstore.Of(c.store).CheckCounts(ctx, queues)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) AwaitWake(ctx context.Context, queues []string, wait time.Duration) (string, error) {
	return c.store.WaitForJobs(ctx, queues, wait)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) AwaitPoke(ctx context.Context, queues []string, wait time.Duration) (string, error) {
	return c.store.WaitForDue(ctx, queues, wait)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Backlogs(ctx context.Context, queues []string) ([]int64, error) {
	return c.store.Backlogs(ctx, queues)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Beat(ctx context.Context, b Beat) (Beats, error) { return c.store.Heartbeat(ctx, b) }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Condemn(ctx context.Context, session string, beat int64) (Condemned, error) {
	return c.store.MarkDead(ctx, session, beat)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) LastBeat(ctx context.Context, session string) (int64, bool, error) {
	return c.store.LastBeat(ctx, session)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Now(ctx context.Context) (time.Time, error) { return c.store.Now(ctx) }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Describe(ctx context.Context, names ...string) ([]QueueInfo, error) {
	return c.store.Describe(ctx, names...)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Session(id string) (*Session, error) {
	s, err := c.store.Session(id)
	if err != nil {
		return nil, err
	}
	return &Session{s}, nil
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Homes(ctx context.Context, ids ...string) ([][]string, error) {
	return c.store.FindQueues(ctx, ids...)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) CheckFormat(ctx context.Context) error { return c.store.CheckFormat(ctx) }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) SweeperKey() string { return c.store.SweeperKey() }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Prefix() string { return c.store.Prefix() }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Key(queue string, what string) string { return c.store.Key(queue, what) }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) KeepLog(ctx context.Context, queue string, on bool) error {
	return c.store.KeepLog(ctx, queue, on)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) ReadLog(ctx context.Context, queue string, from int64, most int) ([]LogEntry, error) {
	return c.store.ReadLog(ctx, queue, from, most)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) GossipKey(ctx context.Context, offered []byte) ([]byte, error) {
	return c.store.GossipKey(ctx, offered)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Register(ctx context.Context, queues ...string) error {
	return c.store.Register(ctx, queues...)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) CheckRights(ctx context.Context) error { return c.store.CheckRights(ctx) }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Server(ctx context.Context) (Server, error) { return c.store.Server(ctx) }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Info(ctx context.Context) (map[string]string, error) { return c.store.Info(ctx) }

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Raise(ctx context.Context, lockValue string, seen int64) (int64, error) {
	return sweepstore.Of(c.store).NewEpoch(ctx, lockValue, seen)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Promote(ctx context.Context, queue string, epoch int64) (Promoted, error) {
	return sweepstore.Of(c.store).Promote(ctx, queue, epoch)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) NextDue(ctx context.Context, queues []string) []Due {
	return sweepstore.Of(c.store).NextDue(ctx, queues)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Knowing(ctx context.Context, session string, queues []string) (known []string) {
	return sweepstore.Of(c.store).QueuesJoined(ctx, session, queues)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) HeldBy(ctx context.Context, queue string, session string) iter.Seq2[string, error] {
	return sweepstore.Of(c.store).HeldBy(ctx, queue, session)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Reclaim(ctx context.Context, queue string, epoch int64, session string, node string, ids []string) (Reclaimed, error) {
	return sweepstore.Of(c.store).Reclaim(ctx, queue, epoch, session, node, ids)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) Trim(ctx context.Context, queue string, epoch int64, from TrimCursor) (Trimmed, error) {
	return sweepstore.Of(c.store).Trim(ctx, queue, epoch, from)
}

// Deprecated: for nodes and operators only; it may change with any release.
func (c *Client) TrimMany(ctx context.Context, queues []string, epoch int64, from []TrimCursor) ([]Trimmed, []error) {
	return sweepstore.Of(c.store).TrimMany(ctx, queues, epoch, from)
}

// Deprecated: use RetryBatch.
const ReviveBatch = RetryBatch

// Deprecated: use Retry.
func (c *Client) Revive(ctx context.Context, queue string, ids []string) []Result {
	return c.Retry(ctx, queue, ids)
}

// Deprecated: use RetryAll.
func (c *Client) ReviveAll(ctx context.Context, queue string, f Filter) iter.Seq2[Progress, error] {
	return c.RetryAll(ctx, queue, f)
}

// Deprecated: use KnownMembers.
func (n NodeInfo) Sees() int { return n.KnownMembers() }
