package jobrun

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Resume rebuilds the claims for these ids and tokens from Redis, without payloads. Any node may have
// claimed the jobs. It does not check the tokens: SettleResumed does.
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

// SettleResumed sends results outside of any session. They need no sequence number, since
// a token is accepted only once. After an error it returns the answers so far.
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

// Stalled returns the Result for an attempt that ended in a crash. It assumes that the job ran alone
// on its worker. See stall for when a crash spends an attempt.
func (c *Claim) Stalled(node string, why error) *Result {
	return stall(c, c.history(), node, false, why)
}

// spareCrashes is how many more crashes than attempts a job may have. It ends a poison job that never runs
// alone. lua/reclaim.lua has the same number.
const spareCrashes = 5

// stall returns the result of a job with the history t that has crashed. shared says that its worker held
// other jobs too. Any of those may be the cause, so such a crash spends no attempt. If a suspect has crashed
// alone, this crash and its earlier ones each spend an attempt. They also do if the job may not run again,
// as in lua/reclaim.lua.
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
