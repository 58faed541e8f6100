package jobrun

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A pull worker, such as a Python program, gets its jobs from one node over HTTP, and may report their results to
// any other node. That node has no Claim for the attempt, only the job's id and the token. So it rebuilds the claim
// with Resume, decides the Result as for a local handler, and sends it with SettleResumed. This has nothing to do
// with resume.go, in which a job resumes from its saved values.
//
// A pull worker can also crash while its node lives on. stall decides what such a crash costs the job.

// Resume reads the jobs with these ids from Redis, and rebuilds their claims with these tokens and without
// payloads. Any node may have claimed the jobs. Resume does not check the tokens, because Redis checks them in
// SettleResumed.
func Resume(ctx context.Context, c *store.Store, queue string, ids, tokens []string) ([]*Claim, error) {
	args := make([]any, len(ids))
	for i, id := range ids {
		args[i] = id
	}
	claims := make([]*Claim, 0, len(ids))
	for len(claims) < len(ids) {
		r, err := c.Run(ctx, store.PeekScript, queue, append([]any{0}, args[len(claims):]...)...)
		if err == nil && len(r.List(2)) == 0 {
			err = fmt.Errorf("script peek: no records for %d jobs", len(ids))
		}
		if err != nil {
			return nil, store.Wrap("settle", queue, "", err)
		}
		for record := range slices.Chunk(r.List(2), 3) {
			fence, session := jobdata.SplitToken(tokens[len(claims)])
			claims = append(claims, newClaim(c, queue, session, ids[len(claims)], jobdata.ParseInt(fence), []byte(record.Str(0)+"\n"), record.Str(2)))
		}
	}
	return claims, nil
}

// Resumed is like Resume for a claim that this node has in memory, and does not call Redis. It returns a
// copy without the payload. The copy has its own result, progress and log.
func Resumed(c *Claim) *Claim {
	again := &Claim{Info: c.Info, store: c.store, token: c.token, header: c.header, tries: c.tries, broken: c.broken}
	again.Payload, again.claim = nil, again
	return again
}

// SettleResumed sends results to Redis outside of any session. The requests need no sequence numbers, because they
// claim nothing, and Redis accepts each token only once. After an error, it returns the answers that it has
// received so far.
func SettleResumed(ctx context.Context, c *store.Store, queue string, results []*Result) (acks []store.Ack, err error) {
	none := &Session{c: c, id: "-", turns: map[string]*Sequence{}}
	for len(acks) < len(results) {
		rest := results[len(acks):]
		reply, err := none.Fetch(ctx, queue, Fetch{Settle: rest[:Fit(rest)]})
		if err != nil {
			return acks, err
		}
		acks = append(acks, reply.Verdicts...)
	}
	return acks, nil
}

// IsSuspect reports whether the job was running during at least two crashes, and so may have caused them.
func (c *Claim) IsSuspect() bool { return c.tries.IsSuspect() }

// Stalled returns a Result that records the attempt as a crash of a job that ran alone. Interrupted uses it for a
// job that may run only once. Real crashes of pull workers go through Crashed.
func (c *Claim) Stalled(node string, why error) *Result {
	return stall(c, c.history(), node, false, why)
}

// spareCrashes limits the crashes that spend no attempt: a job is dead once it has had MaxAttempts plus this many
// crashes. A job with 3 attempts is dead at its 8th crash, even if it never ran alone and so was never proven to be
// the cause. internal/store/lua/reclaim.lua uses the same number.
const spareCrashes = 5

// stall returns the result of an attempt that has ended in a crash. t is the job's history, and the argument
// "shared" says that its worker also held other jobs.
//
// Suppose that a job with 5 attempts crashes twice. These crashes spend no attempt, because something else may have
// caused them, but they make the job a suspect. If it then crashes a worker on which it ran alone, it is the cause.
// That crash and the two earlier ones each spend an attempt, and the job waits for 4 seconds. A suspect's crash on
// a shared worker stays free.
//
// The crashes are also charged if the job may not run again, because it has only one attempt or has reached the
// limit of spareCrashes. reclaim.lua does the same after the crash of a node.
func stall(c *Claim, t jobdata.AttemptHistory, node string, shared bool, why error) *Result {
	isCulprit := t.IsSuspect() && !shared
	isLast := c.MaxAttempts == 1 || t.Stalls+1 >= c.MaxAttempts+spareCrashes
	if isCulprit || isLast {
		t = t.WithChargedCrash(node, why.Error())
	} else {
		t = t.WithFreeCrash(node, why.Error())
	}
	s := &Result{Verb: jobdata.OutcomeStall, Err: why, claim: c, tries: t.String()}
	if isLast || t.Spent >= c.MaxAttempts {
		s.Verb = jobdata.OutcomeLastStall
	} else if t.Stalls > jobdata.SuspectCrashes {
		s.Delay = time.Duration(min((t.Stalls-1)*(t.Stalls-1), 86400)) * time.Second
	}
	return s
}
