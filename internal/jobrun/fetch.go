package jobrun

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Session claims jobs and reports results for one run of a node. It is safe for
// concurrent use. A queue may have two requests in flight. Redis executes them in the
// order of their sequence numbers and refuses one that arrives late.
type Session struct {
	c  *store.Store
	id string

	mu    sync.Mutex
	turns map[string]*Sequence
}

// Sequence numbers the commands of a session to one queue. N is the last number used.
type Sequence struct {
	head []any // the start of each command

	mu    sync.Mutex
	N     int64
	spare [][]any // finished commands, whose memory the next ones reuse
}

// next returns the number and the start of the next command.
func (t *Sequence) next() (n int64, command []any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.N++
	return t.N, t.begin()
}

// begin returns the start of a command. The caller holds mu.
func (t *Sequence) begin() (command []any) {
	if last := len(t.spare) - 1; last >= 0 {
		command, t.spare = t.spare[last], t.spare[:last]
	}
	return append(command, t.head...)
}

// recycle takes the memory of a command back.
func (t *Sequence) recycle(command []any) {
	clear(command) // it points to finished jobs
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spare = append(t.spare, command[:0])
}

// NewSession returns the session with an id, which must be new at every
// start of a node. It does no I/O.
func NewSession(c *store.Store, id string) (*Session, error) {
	if err := jobdata.CheckName("session", id); err != nil {
		return nil, err
	}
	return &Session{c: c, id: id, turns: map[string]*Sequence{}}, nil
}

// ID returns the session id.
func (s *Session) ID() string { return s.id }

func (s *Session) Sequence(queue string) *Sequence {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.turns[queue] == nil {
		s.turns[queue] = &Sequence{head: store.ExchangeScript.Head(s.c.Keys, queue)}
	}
	return s.turns[queue]
}

// Fetch is one request to a queue: results to report, and how many jobs to claim. The
// caller must not change the results before the reply.
type Fetch struct {
	Settle []*Result
	Want   int  // claims, at most
	Bye    bool // the last one of this session
	Bytes  int  // bound of the bodies claimed, at least one job; default 1 MiB

	// Suspects limits the claims of jobs that ran during two crashes. Those over the limit are
	// postponed; with the zero value all of them are.
	Suspects Room

	// Kinds limits the claims of some kinds. Redis passes over the jobs of a kind at its limit,
	// and they keep their position. With the limit 0, the key AnyKind excludes all kinds that are
	// not named, and a key from AtRisk excludes only some jobs of a kind.
	Kinds map[string]int

	// Ahead is how many further jobs to prefetch. They follow the first Want claims, and wait on
	// the node for a free slot. ahead_rules in lua/exchange/claim.lua says which jobs may wait. A
	// queue with groups gives none.
	Ahead    int
	NotAhead []string // kinds that must not be prefetched

	// ClearsExpired lets Redis give expired jobs beyond Want and Ahead, because the caller needs no slot to cancel
	// them. That happens only if Settle reports expired jobs: for each, up to moreExpired further ones are claimed.
	// So a worker with one slot gets 9 expired jobs, then 73, then 400 with each request, while a queue with a few
	// expired jobs pays little for the search. A queue with groups or with a limit of active jobs gives none.
	ClearsExpired bool

	Terms *store.ClaimTerms // of durable leases; may be nil
}

// FetchReply is the reply to a Fetch.
type FetchReply struct {
	Verdicts []store.Ack // of each result
	Claims   []*Claim
	Gone     bool          // the session was declared dead: nothing was claimed
	Paused   bool          // the queue is paused: nothing was claimed
	Limited  bool          // the queue has a limit of active jobs, or groups
	Cancel   []string      // ids of jobs that this session runs and must cancel
	Backlog  int           // jobs that wait; 0 if all of them are throttled
	Next     time.Duration // until the next delayed job is due; negative if none is
	Passed   []string      // kinds at their limit with waiting jobs, if fewer jobs were claimed than wanted
	Again    time.Duration // the session must send a Fetch within this time, also if it wants no job; 0: no need
	At       time.Time     // by Redis's clock

	heldBack HeldBack
	more     int64
	standby  bool
}

// moreExpired is explained at Fetch.ClearsExpired.
const moreExpired = 8

// MaxSettle is how many results a Fetch may carry.
const MaxSettle = 500

// Fetch reports results and claims jobs in one round trip. A queue may have two Fetches
// in flight.
//
//   - ErrOvertaken: the later Fetch arrived first, and Redis has ignored this one. The caller
//     sends the results again.
//   - ErrStale: Redis has seen a higher sequence number. A copy of this Fetch may have been
//     applied before.
//   - An error for which IsUnknown is true: the Fetch may have been applied.
//
// After the last two the caller waits until no Fetch is in flight. Then it sends the
// results again, marked with Result.Again, and claims nothing. After the reply it
// compares its claims in Redis with the jobs that it runs.
func (s *Session) Fetch(ctx context.Context, queue string, x Fetch) (*FetchReply, error) {
	if len(x.Settle) > MaxSettle {
		return nil, store.Wrap("exchange", queue, "", fmt.Errorf("%d settlements: must be at most %d%w", len(x.Settle), MaxSettle, jobdata.BadInput))
	}
	t := s.Sequence(queue)
	n, command := t.next()
	r, err := s.exchange(ctx, queue, t, n, command, x)
	if err != nil {
		return nil, store.Wrap("exchange", queue, "", err)
	}
	return s.parseReply("exchange", queue, r, len(x.Settle))
}

// exchange completes the command with the number n, and sends it.
func (s *Session) exchange(ctx context.Context, queue string, t *Sequence, n int64, command []any, x Fetch) (store.Reply, error) {
	optional := optionalKeys(s.c, queue)
	if x.Terms != nil {
		optional = max(optional, outputKeys)
	}
	for _, one := range x.Settle {
		one.hold = HoldOf(one.claim)
		one.asksForExpired = x.ClearsExpired && x.Want > 0
		optional = max(optional, one.optionalKeys())
	}
	if optional > 0 {
		command = store.ExchangeScript.AddOptional(command, s.c.Keys, queue, optional)
	}
	command = append(command, &s.id, n, max(x.Want, 0), x.mode(), x.room(), cmp.Or(x.Bytes, store.MaxBatchBytes), x.bounds())
	for _, one := range x.Settle {
		command = one.args(command)
	}
	r, err := store.ExchangeScript.Call(s.c.Cluster.Insist(ctx), s.c.Redis, command)
	if r.Status() == "MORE" {
		r, err = withGroupKeys(ctx, s.c, queue, command)
	}
	t.recycle(command)
	return r, err
}

// outputKeys is how many of the optional keys of the exchange script output and terms need.
const outputKeys = 6

// groupKeys is how many of the optional keys of the exchange script groups need: all but adds.
var groupKeys = len(store.ExchangeScript.Optional) - 1

// optionalKeys returns how many of the optional keys of the exchange script a queue needs.
func optionalKeys(c *store.Store, queue string) int {
	if c.IsGrouped(queue) {
		return groupKeys
	}
	return 0
}

// withGroupKeys repeats an exchange with all keys, since its queue has become a grouped one.
func withGroupKeys(ctx context.Context, c *store.Store, queue string, command []any) (store.Reply, error) {
	c.SetGrouped(queue, true)
	all := store.ExchangeScript.AddOptional(store.ExchangeScript.Head(c.Keys, queue), c.Keys, queue, len(store.ExchangeScript.Optional))
	return store.ExchangeScript.Call(c.Cluster.Insist(ctx), c.Redis, append(all, command[3+command[2].(int):]...))
}

// optionalKeys returns how many of the optional keys of the exchange script the result needs.
func (s *Result) optionalKeys() int {
	switch {
	case s.writesAdds():
		return len(store.ExchangeScript.Optional)
	case s.hold > 0 || s.unstarted:
		return groupKeys
	case s.hasExtra():
		return outputKeys
	case s.claim.header.Retention > 0 || s.Verb == jobdata.OutcomeDead || s.Verb == jobdata.OutcomeLastStall:
		return 2 // the job may be kept, with its last attempt
	case s.claim.header.Unique != "":
		return 1
	}
	return 0
}

// args appends the result as arguments of the exchange script. Pointers avoid a copy of the
// strings.
func (s *Result) args(to []any) []any {
	if s.isUsualLease() {
		return append(to, &s.claim.ID, &s.claim.token, endsUsualLease)
	}
	act := s.act()
	if key := s.claim.header.Unique; key != "" {
		act = "#" + key.Hash() + act.(string)
	}
	if s.hasExtra() {
		act = s.extra() + act.(string)
	}
	if s.hold > 0 {
		act = "!" + strconv.FormatInt(jobdata.Millis(s.hold), 10) + " " + act.(string)
	} else if s.unstarted {
		act = "!-" + strconv.FormatInt(s.claim.Fence, 10) + " " + act.(string)
	}
	return append(to, &s.claim.ID, &s.claim.token, act)
}

// leavesNothing encodes the most common result: complete the job and delete it.
var leavesNothing any = "C"

// act encodes the outcome for the exchange script.
func (s *Result) act() any {
	delay, class := jobdata.Millis(s.Delay), strconv.Itoa(9-s.claim.Priority)
	if s.Verb == jobdata.OutcomeComplete {
		keep, headerOnly := s.claim.header.KeepFor()
		if keep == 0 && !s.again {
			return leavesNothing
		}
		delay = keep
		if headerOnly {
			class = "h"
		}
	}
	if s.Verb == jobdata.OutcomeExpire && s.asksForExpired {
		delay = moreExpired
	}
	if s.signal != "" {
		class += "?" + s.signal
	}
	letter := string(rune(s.Verb))
	if s.again {
		letter = strings.ToLower(letter)
	}
	return letter + " " + strconv.FormatInt(delay, 10) + " " + class + " " + s.tries
}

// mode is Bye, Ahead and Terms as the script takes them.
func (x Fetch) mode() string {
	if x.Ahead <= 0 && x.Terms == nil || x.Bye {
		return store.Flag(x.Bye)
	}
	return "a" + strconv.Itoa(max(x.Ahead, 0)) + " " + strings.Join(x.NotAhead, " ") + " " + x.Terms.Encode()
}

// bounds is Kinds as the script takes it.
func (x Fetch) bounds() string {
	var b strings.Builder
	for kind, n := range x.Kinds {
		b.WriteString(" " + kind + "=" + strconv.Itoa(max(n, 0)))
	}
	return b.String()
}

// The places in the reply of the exchange script, behind its status. See REPLY in
// lua/exchange/start.lua.
const (
	replyTime     = iota + 1 // Redis's clock, in ms
	replyVerdicts            // STALE: "1" if the command was never carried out
	replyClaims
	replyPaused
	replyCancel
	replyBacklog
	replyNextDue
	replyPassed
	replyFence
	replyTries
	replyLimit
	replyAgain
	replyThrottled
	replyMore
	replyStandby
)

// parseReply reads the reply to a request with settled results. op is the call that sent them.
func (s *Session) parseReply(op, queue string, r store.Reply, settled int) (*FetchReply, error) {
	s.c.ClockOf(queue).Saw(r.Int(replyTime))
	verdicts, claims, fence, records := r.Str(replyVerdicts), r.List(replyClaims), r.Int(replyFence), r.List(replyTries)
	switch {
	case r.Status() == "STALE" && verdicts == "1":
		return nil, store.Wrap(op, queue, "", jobdata.ErrOvertaken)
	case r.Status() == "STALE":
		return nil, store.Wrap(op, queue, "", jobdata.ErrStale)
	}
	if len(verdicts) != settled || len(claims)%2 != 0 || len(records)%2 != 0 {
		return nil, &jobdata.OpError{Op: "exchange", Queue: queue, Err: fmt.Errorf("%w: reply not understood", jobdata.ErrUnknown)}
	}
	out := &FetchReply{
		Verdicts: []store.Ack(verdicts), Gone: r.Status() == "GONE", Paused: r.Str(replyPaused) != "",
		Claims: make([]*Claim, 0, len(claims)/2), Backlog: int(r.Int(replyBacklog)), Next: -1, At: time.UnixMilli(r.Int(replyTime)).UTC(),
		Cancel: r.List(replyCancel).Strings(), Passed: r.List(replyPassed).Strings(), Limited: r.Str(replyLimit) != "",
	}
	for i := 0; i < len(claims); i += 2 {
		record := ""
		if len(records) > 0 && records.Int(0) == int64(i/2+1) {
			record, records = records.Str(1), records[2:]
		}
		c := newClaim(s.c, queue, s.id, claims.Str(i), fence+int64(i/2), []byte(claims.Str(i+1)), record)
		c.expired = c.header.Expires > 0 && out.At.After(c.DueAt.Add(c.header.Expires))
		out.Claims = append(out.Claims, c)
	}
	if again := r.Str(replyAgain); again != "" {
		out.Limited, out.Again = true, max(time.Duration(jobdata.ParseInt(again))*time.Millisecond, 1)
	} else if optionalKeys(s.c, queue) > 0 {
		s.c.SetGrouped(queue, false)
	}
	out.heldBack, out.more = parseHeldBack(out, r), r.Int(replyMore)
	out.standby = r.Int(replyStandby) == 1
	if next := r.Str(replyNextDue); next != "" {
		out.Next = max(time.Duration(jobdata.ParseInt(next)-r.Int(replyTime))*time.Millisecond, 0)
	}
	return out, nil
}

// Held returns the tokens of the jobs that this session has claimed in a queue, by job
// id. The list is complete only if the last request was answered and none is in flight.
func (s *Session) Held(ctx context.Context, queue string) (map[string]string, error) {
	held := map[string]string{}
	for entry, err := range s.c.ActiveJobs(ctx, queue) {
		if err != nil {
			return nil, err
		}
		if entry.Session == s.id {
			held[entry.ID] = entry.Token
		}
	}
	return held, nil
}

// HandBack returns a result that releases a job which this session holds
// and does not run; id and token are from Held. The job goes to the head of its
// priority, or of the default priority if its body cannot be read. The job counts as not started.
func (s *Session) HandBack(ctx context.Context, queue, id, token string) (*Result, error) {
	body, err := s.c.Redis.HGet(ctx, s.c.Keys.Of(queue, "jobs"), id).Bytes()
	if err != nil && !store.IsNil(err) {
		return nil, store.Wrap("roll call", queue, id, err)
	}
	fence, _ := jobdata.SplitToken(token)
	claim := newClaim(s.c, queue, s.id, id, jobdata.ParseInt(fence), body, "")
	if claim.broken != nil {
		claim.Priority = jobdata.DefaultPriority
	}
	claim.expired = claim.header.Expires > 0 && time.UnixMicro(claim.Fence).After(claim.DueAt.Add(claim.header.Expires))
	return Unstarted(claim), nil
}

// Lookup says which of these claims this session still holds.
func (s *Session) Lookup(ctx context.Context, queue string, claims []*Claim) ([]bool, error) {
	held := make([]bool, len(claims))
	if len(claims) == 0 {
		return held, nil
	}
	ids := make([]string, len(claims))
	for i, c := range claims {
		ids[i] = c.ID
	}
	tokens, err := s.c.Redis.HMGet(ctx, s.c.Keys.Of(queue, "active"), ids...).Result()
	if err != nil {
		return nil, store.Wrap("roll call", queue, "", err)
	}
	for i, c := range claims {
		held[i] = tokens[i] == c.token
	}
	return held, nil
}

// Token returns the string "<fence> <session>", with which this attempt proves to Redis that it owns the job.
// Held returns tokens in the same form.
func (c *Claim) Token() string { return c.token }

// endsUsualLease encodes the most common result of a pull worker: complete the job, keep its id
// reserved, and delete the terms of its lease.
var endsUsualLease any = "+6 p 0 0\tC " + strconv.FormatInt(jobdata.KeepIDFor.Milliseconds(), 10) + " h "

func (s *Result) isUsualLease() bool {
	c, h := s.claim, &s.claim.header
	return c.reported.Load() && c.output.Load() == nil && s.Verb == jobdata.OutcomeComplete && !s.again && s.tries == "" &&
		h.ChosenID && h.Retention == 0 && h.Unique == "" && h.Flow == nil && !h.Await
}
