package access

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// Some tokens need an operator: those that expire within 14 days, those that have expired and are still being sent,
// and those that were sent without TLS. Only the node knows its token file and sees the requests. So it lists the
// names of those tokens in the description that it publishes in Redis.

const (
	maxReported = 20 // the most names in each list
	expiresSoon = 14 * 24 * time.Hour
	recentUse   = 5 * time.Minute // how long a token is reported after a use without TLS or after its expiry
)

// Report names the tokens that need an operator. nodestore.NodeInfo describes its fields. It contains no times of use,
// so that it does not change with each request.
type Report struct {
	Plain    []string
	Expiring map[string]time.Time
}

// Report returns the tokens that need an operator now. It may read the token file, so a revoked token disappears
// from the report at once.
func (g *Guard) Report(now time.Time) (r Report) {
	sentPlain, sentExpired := g.sentPlain.recent(now), g.sentExpired.recent(now)
	var expiring []Token
	for _, t := range g.current() {
		if t.HasExpired(now) {
			if _, ok := sentExpired[t.Hash]; ok {
				expiring = append(expiring, t)
			}
			continue
		}
		if t.HasExpired(now.Add(expiresSoon)) {
			expiring = append(expiring, t)
		}
		if _, ok := sentPlain[t.Hash]; ok {
			r.Plain = append(r.Plain, t.Name)
		}
	}
	slices.Sort(r.Plain)
	r.Plain = slices.Compact(r.Plain)
	r.Plain = r.Plain[:min(len(r.Plain), maxReported)]
	r.Expiring = earliestByName(expiring)
	return r
}

// earliestByName returns the earliest expiry for each name, for the maxReported names that expire first.
func earliestByName(tokens []Token) map[string]time.Time {
	if len(tokens) == 0 {
		return nil
	}
	slices.SortStableFunc(tokens, func(a, b Token) int { return a.Expires.Compare(b.Expires) })
	earliest := map[string]time.Time{}
	for _, t := range tokens {
		if _, ok := earliest[t.Name]; !ok && len(earliest) < maxReported {
			earliest[t.Name] = t.Expires
		}
	}
	return earliest
}

// lastUses records when each token was last used, by Token.Hash. Only tokens of the token file are added, so a
// caller cannot make it grow.
type lastUses struct {
	mu sync.Mutex
	at map[string]time.Time
}

func (u *lastUses) add(hash string, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.at == nil {
		u.at = map[string]time.Time{}
	}
	u.at[hash] = now
}

// recent forgets old uses, and returns the others.
func (u *lastUses) recent(now time.Time) map[string]time.Time {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.at, func(_ string, at time.Time) bool { return now.Sub(at) > recentUse })
	return maps.Clone(u.at)
}
