package overview

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file reads the state of the Redis server, and has the rules about it.

const serverPeriod = 10 * time.Second

func (r *reader) readServer(ctx context.Context) (worked bool, err error) {
	if !due(&r.serverDue, serverPeriod) {
		return false, nil
	}
	start := time.Now()
	if _, err := r.store.Now(ctx); err != nil {
		return true, err
	}
	r.known.Redis.RoundTrip = time.Since(start)
	if r.info, err = r.store.Info(ctx); err == nil { // not CONFIG: each refusal would fill the ACL log
		r.known.Redis.Server = store.ServerOf(r.info)
	}
	r.noteServerError(err)
	return true, nil
}

// noteServerError makes the state of Redis unknown, while the rest of the overview goes on. A missing right is
// lasting and no news, so only "kelpie doctor" names it.
func (r *reader) noteServerError(err error) {
	if err != nil && !errors.Is(err, queue.ErrRefused) && !r.store.IsMasterAway(err) {
		r.noteUnread(ofRedis, err)
	}
}

// readRefusal tries a write that changes nothing. INFO cannot replace that, because some services leave the limit of
// the memory out of their reply. A refusal is checked again each second, so that the short refusal during a failover
// does not last long enough for a notification.
func (r *reader) readRefusal(ctx context.Context) (bool, error) {
	if !due(&r.refusalDue, serverPeriod) {
		return false, nil
	}
	err := r.store.CheckWrites(ctx)
	r.refusal = nil
	switch {
	case errors.Is(err, queue.ErrFull), errors.Is(err, queue.ErrReadOnly):
		r.refusal, r.refusalDue = err, time.Now().Add(time.Second)
	case errors.Is(err, queue.ErrRefused): // this user may only read, and each refusal would fill the ACL log
		r.refusalDue = time.Now().Add(time.Hour)
	default:
		r.noteServerError(err)
	}
	return true, nil
}

// refusalProblems describes a refused write, unless INFO already shows that Redis is short of memory.
func refusalProblems(refusal error, info map[string]string) []Problem {
	isShownByInfo := memoryUsed(info) >= MemoryPercent || store.ServerOf(info).MaxBytes == health.Brake
	switch {
	case errors.Is(refusal, queue.ErrFull) && !isShownByInfo:
		return []Problem{{Rule: RuleMemory, Title: "Redis is full.", Detail: memoryDetail, Advice: AdviceMemory}}
	case !errors.Is(refusal, queue.ErrReadOnly):
		return nil
	}
	p := Problem{
		Rule: RuleWrites, Title: "Redis refuses all writes, so no job is accepted or started.", Detail: "It is a replica.",
		Advice: "give Kelpie the address of the master; if this server should be the master: redis-cli REPLICAOF NO ONE",
	}
	if text := refusal.Error(); strings.Contains(text, "MISCONF") {
		p.Detail, p.Advice = "It cannot write its files.", "make room on its disk (df -h), and look at the log of Redis; it then goes on by itself"
	} else if strings.Contains(text, "NOREPLICAS") {
		p.Detail = "It has fewer replicas than its setting min-replicas-to-write demands."
		p.Advice = "start the replicas; to go on without them: redis-cli CONFIG SET min-replicas-to-write 0"
	}
	return []Problem{p}
}

func redisProblems(info map[string]string) (all []Problem) {
	s := store.ServerOf(info)
	if s.Embedded() {
		return nil
	}
	add := func(rule Rule, advice, title, detail string) {
		all = append(all, Problem{Rule: rule, Title: title, Detail: detail, Advice: advice})
	}
	if s.MaxBytes == health.Brake {
		add(RuleMemory, AdviceBrake, sentence(Braking), "")
	} else if used := memoryUsed(info); used >= MemoryPercent {
		add(RuleMemory, AdviceMemory, fmt.Sprintf("Redis uses %d %% of its memory.", used), memoryDetail)
	}
	switch policy := "Its maxmemory-policy is " + s.Eviction + "."; {
	case s.Evicts():
		add(RuleEviction, AdviceNoEviction, "Redis deletes jobs when it is full.", policy)
	case s.EvictsLock():
		add(RuleEviction, AdviceNoEviction, "Redis deletes history and the state of workers when it is full.", policy)
	}
	if !s.AOF {
		add(RulePersistence, AdviceAppendOnly, "Redis has no AOF.", "A crash of Redis loses the jobs since its last snapshot, or all jobs if it takes none.")
	}
	return all
}
