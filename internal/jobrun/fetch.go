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

// A busy node keeps asking Redis for two things: to record the results of its finished attempts, and to hand out
// jobs for its free slots. Session.Fetch does both in one round trip, by calling the exchange script. This file
// encodes the arguments of that script and parses its reply. internal/store/lua/exchange/start.lua describes both
// formats.
//
// A request can arrive late, and its reply can be lost, so that the node owns jobs of which it knows nothing.
// Therefore each request has a sequence number, by which Redis refuses a late one. And Held, Lookup and HandBack
// let a node compare the jobs that it owns in Redis with the jobs that it runs.

// Session claims jobs and reports results for one life of a node. It is safe for concurrent use. Up to two requests
// for each queue may be in flight. Redis refuses a request that arrives after one with a higher sequence number.
type Session struct {
	c  *store.Store
	id string

	mu    sync.Mutex
	turns map[string]*Sequence // by queue
}

// NewSession returns a session with the given id, which must be new at every start of a node. It does no I/O.
func NewSession(c *store.Store, id string) (*Session, error) {
	if err := jobdata.CheckName("session", id); err != nil {
		return nil, err
	}
	return &Session{c: c, id: id, turns: map[string]*Sequence{}}, nil
}

// ID returns the session id.
func (s *Session) ID() string { return s.id }

// Sequence numbers the commands that a session sends to one queue. N is the last number that was used.
type Sequence struct {
	head []any // the first arguments of each command: the script and its keys

	mu    sync.Mutex
	N     int64
	spare [][]any // finished commands, whose memory the next ones reuse
}

// Sequence returns the session's Sequence for a queue, and creates it at the first call.
func (s *Session) Sequence(queue string) *Sequence {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.turns[queue] == nil {
		s.turns[queue] = &Sequence{head: store.ExchangeScript.Head(s.c.Keys, queue)}
	}
	return s.turns[queue]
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

// recycle keeps the memory of a finished command for a later command.
func (t *Sequence) recycle(command []any) {
	clear(command) // so that its pointers do not keep finished jobs in memory
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spare = append(t.spare, command[:0])
}

// Fetch is one request to a queue. It contains the results to report, and says which jobs to claim. The caller must
// not change the results until the reply has come.
type Fetch struct {
	Settle []*Result // the results to report
	Want   int       // how many jobs to claim at most
	Bye    bool      // this is the session's last request to the queue
	Bytes  int       // limits the total size of the claimed jobs, but not the first job; default 1 MiB

	// Suspects limits the claims of jobs that were running during two crashes. Redis postpones the suspects for
	// which the node has no room. With the zero value, it postpones all suspects.
	Suspects Room

	// Kinds limits how many jobs of some kinds are claimed. Redis skips the jobs of a kind that has reached its
	// limit, and these jobs keep their position. With the limit 0, the key jobdata.AnyKind excludes all kinds that
	// are not named, and a key from AtRisk or Lasting excludes only some jobs of a kind.
	Kinds map[string]int

	// Ahead is how many further jobs to prefetch. They follow the first Want claims, and wait for a free slot.
	// ahead_rules in internal/store/lua/exchange/claim.lua says which jobs may wait. Nothing is prefetched from a
	// queue with groups.
	Ahead    int
	NotAhead []string // kinds that must not be prefetched

	// ClearsExpired lets Redis hand out expired jobs beyond Want and Ahead, because the caller needs no slot to
	// cancel them. For each expired job that Settle reports, Redis claims up to 8 more (moreExpired). So a worker
	// with one slot gets 9 expired jobs, then 73, and then 400 with each request, while a queue with few expired
	// jobs pays little for the search. The field has no effect in a queue with groups or with a limit of active
	// jobs.
	ClearsExpired bool

	Terms *store.ClaimTerms // the terms of durable leases for the claimed jobs, or nil
}

// FetchReply is the reply to a Fetch.
type FetchReply struct {
	Verdicts []store.Ack // the answer to each result in Fetch.Settle
	Claims   []*Claim
	Gone     bool          // the session was declared dead: nothing was claimed
	Paused   bool          // the queue is paused: nothing was claimed
	Limited  bool          // the queue has a limit of active jobs, or groups
	Cancel   []string      // ids of jobs that this session runs and must cancel
	Backlog  int           // how many jobs are waiting; 0 if all of them are throttled
	Next     time.Duration // the time until the next delayed job is due; negative if there is none
	Passed   []string      // the kinds whose jobs were skipped, if fewer jobs were claimed than wanted
	Again    time.Duration // if not 0, the session must fetch again within this time, even if it wants no job
	At       time.Time     // the time of the reply, by Redis's clock

	heldBack HeldBack // why waiting jobs were not claimed
	more     int64    // 1 if the next Fetch will search further (MoreToRead), 2 if it will not (OutOfSight)
	standby  bool     // the field Again is only a fallback: see IsStandby
}

// moreExpired is how many further expired jobs Redis may claim for each one that a result cancels: see
// Fetch.ClearsExpired.
const moreExpired = 8

// MaxSettle is how many results a Fetch may carry.
const MaxSettle = 500

// Fetch reports results and claims jobs in one round trip. Up to two Fetches for a queue may be in flight. Three
// errors need special handling:
//
//   - jobdata.ErrOvertaken: the later Fetch arrived first, and Redis has ignored this one. The caller sends the
//     results again.
//   - jobdata.ErrStale: Redis has seen a higher sequence number, but may have applied a copy of this Fetch before.
//   - An error for which store.IsUnknown is true: Redis may have applied the Fetch.
//
// After either of the last two, the session may own jobs that it has never received. So the caller waits until no
// Fetch is in flight. Then it sends the results again, marked with Result.Again, and claims nothing. After that
// reply, it compares its claims in Redis (see Held) with the jobs that it runs.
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

// exchange appends the keys and arguments of x to the command with the sequence number n, and sends the command.
//
// The script has optional keys, which most requests do not need. Their order is fixed, so exchange only has to find
// out how many of them this request needs.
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

// outputKeys is how many of the script's optional keys a request needs if it carries output or the terms of leases.
const outputKeys = 6

// groupKeys is how many of the script's optional keys a queue with groups needs. That is all but the last key, the
// hash "adds".
var groupKeys = len(store.ExchangeScript.Optional) - 1

// optionalKeys returns how many of the optional keys of the exchange script a queue needs.
func optionalKeys(c *store.Store, queue string) int {
	if c.IsGrouped(queue) {
		return groupKeys
	}
	return 0
}

// withGroupKeys repeats a command with all optional keys. The script asks for that with the status MORE, if the
// queue has groups and the command lacks their keys. The store remembers this for later commands.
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

// args appends the result as three arguments of the exchange script: the job's id, the token, and the act (see act)
// with its optional prefixes. The first two are pointers, so that the strings are not copied.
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

// endsUsualLease encodes the most common result of a pull worker: complete the job, keep its id
// reserved, and delete the terms of its lease.
var endsUsualLease any = "+6 p 0 0\tC " + strconv.FormatInt(jobdata.KeepIDFor.Milliseconds(), 10) + " h "

// isUsualLease reports whether endsUsualLease encodes this result, which saves building the same text for each job.
func (s *Result) isUsualLease() bool {
	c, h := s.claim, &s.claim.header
	return c.reported.Load() && c.output.Load() == nil && s.Verb == jobdata.OutcomeComplete && !s.again && s.tries == "" &&
		h.ChosenID && h.Retention == 0 && h.Unique == "" && h.Flow == nil && !h.Await
}

// act encodes what the script must do with the job, as "<verb> <delay ms> <class> <history>". For a completed job,
// the delay is how long the job is kept, and the class "h" keeps only its header.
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

// mode encodes Bye, Ahead, NotAhead and Terms as one argument of the script.
func (x Fetch) mode() string {
	if x.Ahead <= 0 && x.Terms == nil || x.Bye {
		return store.Flag(x.Bye)
	}
	return "a" + strconv.Itoa(max(x.Ahead, 0)) + " " + strings.Join(x.NotAhead, " ") + " " + x.Terms.Encode()
}

// bounds encodes Kinds as one argument of the script.
func (x Fetch) bounds() string {
	var b strings.Builder
	for kind, n := range x.Kinds {
		b.WriteString(" " + kind + "=" + strconv.Itoa(max(n, 0)))
	}
	return b.String()
}

// The indexes of the parts in a reply of the exchange script. Index 0 is the status. REPLY in
// internal/store/lua/exchange/start.lua explains each part.
const (
	replyTime     = iota + 1 // Redis's clock, in ms
	replyVerdicts            // with the status STALE: "1" if the command was never carried out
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

// parseReply parses a reply of the exchange script. settled is how many results the request has carried, and op
// names the call in an error.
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

// HandBack returns a result that releases a job which this session owns but does not run, for example because the
// reply with its claim was lost. id and token come from Held. The job counts as not started. It returns to the
// front of the jobs with its priority, or with the default priority if its body cannot be read.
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

// Lookup reports for each of these claims whether it still owns its job in Redis.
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
