package store

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// AnyKind stands for all kinds. It is no valid name.
const AnyKind = "*"

// PulledFor is how long nodes leave a kind to pull workers after the last one asked for it.
const PulledFor = 10 * time.Minute

// MarkPulled registers a queue and tells all nodes that pull workers take these kinds from it.
func (c *Store) MarkPulled(ctx context.Context, queue string, kinds []string) error {
	return Wrap("register", queue, "", c.Force(ctx, func(pipe Pipe) {
		pipe.SAdd(ctx, c.Keys.Shared("queues"), queue)
		for _, kind := range kinds {
			pipe.Set(ctx, c.Keys.Of(queue, "pulled:"+kind), "1", PulledFor)
		}
	}))
}

// IsPulled reports whether pull workers take a kind from a queue.
func (c *Store) IsPulled(ctx context.Context, queue, kind string) (bool, error) {
	n, err := c.Redis.Exists(ctx, c.Keys.Of(queue, "pulled:"+kind), c.Keys.Of(queue, "pulled:"+AnyKind)).Result()
	return n > 0, Wrap("look for pull workers", queue, "", err)
}

// Resume rebuilds the claims for these ids and tokens from Redis, without payloads. Any node may have
// claimed the jobs. It does not check the tokens: SettleResumed does.
func (c *Store) Resume(ctx context.Context, queue string, ids, tokens []string) ([]*Claim, error) {
	args := make([]any, len(ids))
	for i, id := range ids {
		args[i] = id
	}
	claims := make([]*Claim, 0, len(ids))
	for len(claims) < len(ids) {
		r, err := c.Run(ctx, PeekScript, queue, append([]any{0}, args[len(claims):]...)...)
		if err == nil && len(r.List(2)) == 0 {
			err = fmt.Errorf("script peek: no records for %d jobs", len(ids))
		}
		if err != nil {
			return nil, Wrap("settle", queue, "", err)
		}
		for record := range slices.Chunk(r.List(2), 3) {
			fence, session := SplitToken(tokens[len(claims)])
			claims = append(claims, newClaim(c, queue, session, ids[len(claims)], ParseInt(fence), []byte(record.Str(0)+"\n"), record.Str(2)))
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
func (c *Store) SettleResumed(ctx context.Context, queue string, results []*Result) (acks []Ack, err error) {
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
func (c *Claim) IsSuspect() bool { return c.tries.Stalls >= 2 }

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
func stall(c *Claim, t AttemptHistory, node string, shared bool, why error) *Result {
	isCulprit := t.Stalls >= 2 && !shared
	isLast := c.MaxAttempts == 1 || t.Stalls+1 >= c.MaxAttempts+spareCrashes
	if isCulprit || isLast {
		free := t.FreeStalls()
		t.Spent, t.lines = t.Spent+free, slices.Clone(t.lines)
		for i, line := range t.lines {
			if rest, ok := strings.CutSuffix(line, noAttempt); ok && free > 0 {
				t.lines[i], free = rest+`"`, free-1
			}
		}
		t = t.with(node, ReasonStalled, why.Error())
		t.Spent++
	} else {
		t = t.with(node, ReasonStalled, why.Error()+strings.TrimSuffix(noAttempt, `"`))
	}
	t.Stalls++
	s := &Result{Verb: OutcomeStall, Err: why, claim: c, tries: t.String()}
	if isLast || t.Spent >= c.MaxAttempts {
		s.Verb = OutcomeLastStall
	} else if t.Stalls > 2 {
		s.Delay = time.Duration(min((t.Stalls-1)*(t.Stalls-1), 86400)) * time.Second
	}
	return s
}

// HeldJob names the attempt that a pull worker holds.
type HeldJob struct{ Queue, ID, Token string }

// IsStillSuspect reports whether the attempt j of a suspect job is still active and has saved no new value.
func (c *Store) IsStillSuspect(ctx context.Context, j HeldJob) (bool, error) {
	pipe := c.Pipeline()
	token, text := pipe.HGet(ctx, c.Keys.Of(j.Queue, "active"), j.ID), pipe.HGet(ctx, c.Keys.Of(j.Queue, "saved"), j.ID)
	if err := PipelineError(pipe.Exec(ctx)); err != nil {
		return false, Wrap("read", j.Queue, j.ID, err)
	}
	fence, _ := SplitToken(j.Token)
	return token.Val() == j.Token && ParseSaved(text.Val()).advanced != ParseInt(fence), nil
}
