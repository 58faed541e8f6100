package machine

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// A question to another machine, or a write to a broken disk, can hang for many seconds. The keeper's main loop
// must keep running just then. So each such activity is a loop in a goroutine of its own, which leaves its latest
// result in the struct shared. The main loop picks up these results with collected, and leaves its own observation
// there for the other loops.

// shared holds what the goroutines of a keeper tell each other. mu guards all fields.
type shared struct {
	mu sync.Mutex

	answers map[string]answer // of the Sentinels
	peers   map[string]*peer

	writeError   string
	writingSince time.Duration   // when the running test write began, or 0
	lacks, users []string        // missing rights and locked-out users; see watchUsers
	catchUps     []time.Duration // when this replica's link was closed; see watchLag

	readsSince time.Duration // when this replica first found that no master serves
	reading    bool
	copy       *aof.Copy // describes this replica's files while they may have to be compared

	outage   string          // see watchNodes
	nodeUnit health.NodeUnit // see watchNodeUnit

	last         observation // of the main loop
	lastFacts    string      // the facts of all machines, as JSON
	lastUnproven unproven
}

// peer is what is known about the Redis of another machine.
type peer struct {
	info    fields
	heard   time.Duration
	answers []span
}

const (
	peerValidFor = 3 * time.Second  // an older INFO of a peer counts as no answer
	hangsAfter   = 10 * time.Second // a test write that takes longer shows that the disk hangs
)

func (s *shared) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// collected returns an observation with all that the other goroutines have found.
func (k *keeper) collected() observation {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := uptime()
	s := observation{survey: surveyOf(k.answers), peers: map[string]fields{}}
	s.facts.Late = map[string]int{}
	for address, p := range k.peers {
		if now-p.heard < peerValidFor {
			s.peers[address] = p.info
		}
		if late := slowSeconds(p.answers, slow, now); late > 0 {
			s.facts.Late[address] = late
		}
	}
	s.facts.Lacks, s.facts.Users, s.facts.Disk.Error = k.lacks, k.users, k.writeError
	s.facts.NodeUnit = k.nodeUnit
	if k.writingSince != 0 && now-k.writingSince > hangsAfter {
		s.facts.Disk.Error = health.DiskHangs
	}
	s.facts.Successor = s.successor(k.others, k.copy, now-k.readsSince)
	s.facts.CatchUps = len(slices.DeleteFunc(slices.Clone(k.catchUps), func(at time.Duration) bool { return now-at > window }))
	return s
}

func (s *shared) share(last observation, facts string, u unproven) {
	s.locked(func() { s.last, s.lastFacts, s.lastUnproven = last, facts, u })
}

// latest returns the last observation of the main loop. It is zero at first.
func (s *shared) latest() observation {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// forgetOwnView drops the last answer of this machine's Sentinel after the keeper has stopped it. Otherwise the
// same answer would make the keeper stop it again.
func (k *keeper) forgetOwnView() {
	k.locked(func() { delete(k.answers, k.self) })
}

func (k *keeper) watchSentinel(ctx context.Context, address string) {
	l := k.link(address, sentinelPort, askTimeout)
	defer l.close()
	for ok := true; ok; ok = sleep(ctx, tick) {
		var mine *post
		k.locked(func() {
			if k.last.self != "" {
				mine = &post{Facts: k.last.facts, Reading: k.reading, Copy: k.copy, Unproven: k.lastUnproven, Outage: k.outage}
			}
		})
		a := k.askSentinel(ctx, l, mine)
		k.locked(func() { k.answers[address] = a })
	}
}

func (k *keeper) watchPeer(ctx context.Context, address string) {
	l := k.link(address, redisPort, ownTimeout)
	defer l.close()
	for ok := true; ok; ok = sleep(ctx, tick) {
		asked := uptime()
		info := l.info(ctx)
		k.locked(func() {
			p := k.peers[address]
			p.info, p.heard = info, uptime()
			if info.answers() && !info.isLoading() { // a machine that is away is not slow
				p.answers = addAnswer(p.answers, uptime(), uptime()-asked)
			}
		})
	}
}

// watchDisk tries a write every two seconds. While the disk is short, it also looks for a rewrite every 50 ms, so
// that it can limit the rewrite before the disk is full.
func (k *keeper) watchDisk(ctx context.Context) {
	const writeEvery, closely = 2 * time.Second, 50 * time.Millisecond
	for written := -writeEvery; ctx.Err() == nil; {
		if uptime()-written >= writeEvery {
			written = uptime()
			k.locked(func() { k.writingSince = written })
			err := k.testWrite()
			k.locked(func() {
				k.writingSince, k.writeError = 0, ""
				if err != nil {
					k.writeError = err.Error()
				}
			})
		}
		pause := tick
		if s := k.latest(); s.facts.Disk.IsShort() {
			k.limitRewrite(s.own)
			pause = closely
		}
		sleep(ctx, pause)
	}
}

// watchCopy reads this replica's files while no master serves, so that they can be compared with the other copies:
// see copies.go. It reads them again if they change, or if another machine posts a tail for which they were not
// searched yet.
func (k *keeper) watchCopy(ctx context.Context) {
	var own *aof.Copy
	var readFiles string
	for sleep(ctx, tick/2) {
		s := k.latest()
		if !s.readsCopy() {
			own = nil
			k.locked(func() { k.copy, k.reading, k.readsSince = nil, false, uptime() })
			continue
		}
		others, files := k.otherCopies(s.survey), k.describeFiles()
		if files != readFiles {
			own = nil
		}
		if own == nil || unsearched(own, others) != nil {
			k.locked(func() { k.copy, k.reading = own, true })
			own, readFiles = aof.Read(k.aofDir(), unsearched(new(aof.Copy), others)...), files
		}
		if k.describeFiles() != files { // Redis has replaced a file meanwhile
			continue
		}
		if _, epoch := s.newest(); own.Damage == "" && mayBeLost(own, others, epoch) {
			k.report("keep the files", k.keepCopy(own))
		}
		k.locked(func() { k.copy, k.reading = own, false })
	}
}

// describeFiles returns a text that changes when the append-only files do.
func (h *host) describeFiles() string {
	entries, _ := os.ReadDir(h.aofDir()) // a missing folder contains no files
	var text []byte
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			text = fmt.Append(text, e.Name(), info.Size(), info.ModTime().UnixNano())
		}
	}
	return string(text)
}
