package breaker

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
)

// A taker (a node or a pull worker) whose handlers hang reports no failures until they time out, which can take
// long. So every 5 s the node looks for attempts that are overdue. It adds them to the taker's streak of failures,
// and tells operators about a taker that seems to hang while others work.
//
// For example, the longest completed job of a kind took 20 s. An attempt is then overdue after 3 × 20 = 60 s
// without a sign of life, which is a saved value or new progress. Package blame has the exact rule.

const (
	hangsEvery = 5 * time.Second
	signSample = 8 // signs of life are read for only this many attempts, because each can have 128 KiB of values
)

// Attempt is a job that a handler or a pull worker of the node runs.
type Attempt struct {
	Claim *jobrun.Claim
	Began time.Time
}

type hangKey struct {
	breaker *breaker
	queue   string
}

// hang describes the long attempts of one breaker in one queue. Only findHangs changes it.
type hang struct {
	blame.Hang
	isNamed bool // operators are told of this hang; written under mu, like Hang

	groups []string // the groups of the overdue attempts
	runs   blame.Runs
	limit  int // the queue's limit of active jobs
	readAt time.Time
	signs  map[*jobrun.Claim]sign
}

// sign is the last sign of life of an attempt, as historystore.Store.SignsOfLife returns it, and the time when the
// node first saw that text.
type sign struct {
	text string
	at   time.Time
}

// findHangs counts the overdue attempts of all takers, and decides which takers to report. It does not call Redis
// while all attempts are short.
func (s *Set) findHangs(ctx context.Context) {
	long, hangs, starts := s.longAttempts(), map[hangKey]*hang{}, map[hangKey][]blame.Millis{}
	for key, attempts := range long {
		var err error
		hangs[key] = cmp.Or(s.hangs[key], &hang{})
		if starts[key], err = s.overdue(ctx, key, hangs[key], attempts); err != nil {
			s.warn(ctx, err)
		}
	}
	holdsGroups := s.findGroupHolders(ctx, hangs)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countOverdue(starts)
	s.hangs = hangs
	for key, h := range hangs {
		b, held := key.breaker, 0
		for _, sibling := range b.breakers {
			held += len(starts[hangKey{sibling, key.queue}])
		}
		h.Starts, h.GoodStart, h.HoldsLimit = starts[key], b.goodStart, h.limit > 0 && held >= h.limit
		h.HoldsGroups = len(h.groups) > 0 && holdsGroups[holder{b.taker, key.queue}]
		var v blame.Verdict
		if b.overdue >= blame.HangFrom || h.HoldsQueue() {
			v = s.need(b, key.queue).Verdict
		}
		h.isNamed = h.IsNamed(s.now(), &b.streak, v, h.runs)
	}
}

// holder is a taker in one queue.
type holder struct {
	taker *taker
	queue string
}

// findGroupHolders returns the takers whose overdue attempts occupy the groups of a queue's waiting jobs, so that
// those jobs cannot start. As long as jobs of the kind still complete, it does not ask Redis, because one long job
// is then no sign of a hang.
func (s *Set) findGroupHolders(ctx context.Context, hangs map[hangKey]*hang) map[holder]bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s.mu.Lock()
	groups, now := map[holder][]string{}, s.now()
	for key, h := range hangs {
		if who := (holder{key.breaker.taker, key.queue}); len(h.groups) > 0 && h.runs.StandsStill(now) {
			groups[who] = append(groups[who], h.groups...)
		}
	}
	s.mu.Unlock()
	holds := map[holder]bool{}
	for who, names := range groups {
		var err error
		if holds[who], err = historystore.Of(s.env.Store).HoldGroups(ctx, who.queue, names); err != nil {
			s.warn(ctx, err)
		}
	}
	return holds
}

// countOverdue writes the numbers of overdue attempts to the streaks. The caller holds mu.
func (s *Set) countOverdue(starts map[hangKey][]blame.Millis) {
	now, counts := s.now(), map[*breaker]int{}
	for key := range s.hangs {
		counts[key.breaker] = 0
	}
	for key, some := range starts {
		counts[key.breaker] += len(some)
	}
	for b, count := range counts {
		if count != b.overdue || count > 0 && now-b.streak.ViewedAt > renewViewAfter {
			b.overdue, b.streak.Overdue, b.streak.ViewedAt = count, count, now
			s.watch(b)
		}
	}
}

// longAttempts returns the attempts that may be overdue, oldest first. It leaves out an attempt if the same taker
// has completed another attempt of the kind that started later.
func (s *Set) longAttempts() map[hangKey][]Attempt {
	running := slices.DeleteFunc(s.env.Running(), func(a Attempt) bool { return time.Since(a.Began).Milliseconds() <= blame.MinOverdue })
	slices.SortFunc(running, func(a, b Attempt) int { return cmp.Compare(a.Claim.Fence, b.Claim.Fence) })
	s.mu.Lock()
	defer s.mu.Unlock()
	long := map[hangKey][]Attempt{}
	for _, a := range running {
		if b := s.breakerOf(a.Claim); b != nil && jobrun.StartOf(a.Claim) > b.goodStart {
			key := hangKey{b, a.Claim.Queue}
			long[key] = append(long[key], a)
		}
	}
	return long
}

// overdue returns the start times of the overdue attempts. It reads the signs of life of only the oldest 8
// attempts. The younger attempts count as overdue only if all of those 8 are overdue.
func (s *Set) overdue(ctx context.Context, key hangKey, h *hang, attempts []Attempt) (starts []blame.Millis, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	h.groups = nil
	isOverdue := func(a Attempt) bool {
		return h.runs.IsOverdue(time.Since(cmp.Or(h.signs[a.Claim].at, a.Began)).Milliseconds())
	}
	sample := attempts[:min(len(attempts), signSample)]
	if slices.ContainsFunc(sample, isOverdue) || time.Since(h.readAt) > time.Since(attempts[0].Began)/4 {
		if h.runs, h.limit, err = historystore.Of(s.env.Store).Runs(ctx, key.queue, key.breaker.kind); err != nil {
			return nil, err
		}
		h.readAt = time.Now()
	}
	if slices.ContainsFunc(sample, isOverdue) {
		if err := s.readSigns(ctx, key.queue, h, sample); err != nil {
			return nil, err
		}
	}
	for i, a := range attempts {
		if isOverdue(a) && (i < signSample || len(starts) >= signSample) {
			starts = append(starts, jobrun.StartOf(a.Claim))
			if a.Claim.Group != "" {
				h.groups = append(h.groups, a.Claim.Group)
			}
		}
	}
	return starts, nil
}

func (s *Set) readSigns(ctx context.Context, queue string, h *hang, sample []Attempt) error {
	claims := make([]*jobrun.Claim, len(sample))
	for i, a := range sample {
		claims[i] = a.Claim
	}
	texts, err := historystore.Of(s.env.Store).SignsOfLife(ctx, queue, claims)
	if err != nil {
		return err
	}
	signs := map[*jobrun.Claim]sign{}
	for i, c := range claims {
		if signs[c] = h.signs[c]; texts[i] != signs[c].text {
			signs[c] = sign{texts[i], time.Now()}
		}
	}
	h.signs = signs
	return nil
}
