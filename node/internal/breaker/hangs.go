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

const (
	hangsEvery = 5 * time.Second
	signSample = 8 // attempts of a hang whose signs of life are read; each can have 128 KiB of values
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

// hang has the long attempts of one breaker in one queue. Only findHangs changes it.
type hang struct {
	blame.Hang
	isNamed bool // written under mu, like Hang

	groups []string // of the overdue attempts
	runs   blame.Runs
	limit  int // of the queue
	readAt time.Time
	signs  map[*jobrun.Claim]sign
}

// sign is the last result of historystore.Store.SignsOfLife for an attempt, and when it was new.
type sign struct {
	text string
	at   time.Time
}

// findHangs counts the overdue attempts of all takers. It makes no call while all attempts are short.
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

// findGroupHolders returns the takers whose overdue attempts hold the groups of a queue's waiting jobs.
// While other groups go on, one long job is no sign of a hang, and costs no call.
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

// longAttempts returns those that may be overdue. An attempt is not if a later one has completed on its taker.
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

// overdue returns the starts of the attempts that are overdue. It reads the signs of life of the
// oldest ones. The others count only if none of these lives.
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
