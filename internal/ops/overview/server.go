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

// A Redis that is full or read-only refuses jobs, and one that evicts keys or has no append-only file can lose
// them. The operator should hear of that before the users do. So every 10 s the reader fetches INFO and tries a
// write, and the rules here turn the results into problems.

const serverPeriod = 10 * time.Second

// readServer reads the round-trip time and the INFO of Redis. Like each task of the reader, it returns whether it
// had anything to do.
func (r *reader) readServer(ctx context.Context) (worked bool, err error) {
	if !due(&r.serverDue, serverPeriod) {
		return false, nil
	}
	start := time.Now()
	if _, err := r.store.Now(ctx); err != nil {
		return true, err
	}
	r.known.Redis.RoundTrip = time.Since(start)
	// CONFIG GET is not used, because a Redis that forbids it would note each try in its ACL log.
	if r.info, err = r.store.Info(ctx); err == nil {
		r.known.Redis.Server = store.ServerOf(r.info)
	}
	r.noteServerError(err)
	return true, nil
}

// noteServerError marks the state of Redis as unknown, while the rest of the overview goes on. It ignores an error
// of the ACL, because a user who lacks a right lacks it at each poll, and the headline would never say "All is
// well". "kelpie doctor" names missing rights. A master that is away is a problem of its own.
func (r *reader) noteServerError(err error) {
	if err != nil && !errors.Is(err, queue.ErrRefused) && !r.store.IsMasterAway(err) {
		r.noteUnread(ofRedis, err)
	}
}

// readRefusal tries a write that changes nothing, to find out whether Redis refuses writes because it is full or
// read-only. INFO cannot replace that, because some services leave the limit of the memory out of their reply. A
// refusal is checked again each second, so that the short refusal during a failover does not last long enough for a
// notification.
func (r *reader) readRefusal(ctx context.Context) (bool, error) {
	if !due(&r.refusalDue, serverPeriod) {
		return false, nil
	}
	err := r.store.CheckWrites(ctx)
	r.refusal = nil
	switch {
	case errors.Is(err, queue.ErrFull), errors.Is(err, queue.ErrReadOnly):
		r.refusal, r.refusalDue = err, time.Now().Add(time.Second)
	// The ACL lets this user only read, and each further try would be noted in the ACL log.
	case errors.Is(err, queue.ErrRefused):
		r.refusalDue = time.Now().Add(time.Hour)
	default:
		r.noteServerError(err)
	}
	return true, nil
}

// refusalProblems describes a refused write. It leaves out a full Redis if INFO shows that too, because
// redisProblems then reports it.
//
// health.Brake is the tiny maxmemory that a keeper sets to make Redis refuse new jobs while the disks are nearly
// full.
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
