package overlap

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

const (
	// hideFor is how long replies hide that an attempt is stale. Otherwise the first heartbeat or
	// check of its node would end it.
	hideFor = 10 * time.Second
	// Longest is when a stale attempt counts as ended, if its copy has not said so.
	Longest = 30 * time.Second
)

// replyVerdicts is their place in the replies of the scripts report and save.
const replyVerdicts = 2

// A report has so many values for each job: see lua/report.lua.
const valuesPerJob = 6

// staleAttempt is the attempt of a job that Redis does not know.
type staleAttempt struct {
	kind         string
	copy, beside int    // its own copy, and that of the attempt beside it
	token, valid string // its own token, and that of the attempt beside it
	began, ends  time.Time
	spoiled      bool // its copy gave it back, or one of the two copies ended first
}

func (a *staleAttempt) runs() bool { return time.Now().Before(a.ends) }

func (a *staleAttempt) involves(number int) bool { return a.copy == number || a.beside == number }

// seemsValidTo reports whether replies hide from a copy that the attempt is stale.
func (a *staleAttempt) seemsValidTo(number int) bool {
	return a.copy == number && a.runs() && time.Since(a.began) < hideFor
}

// running returns the stale attempt with this token, or nil. The caller holds the lock.
func (p *Pairer) running(job Job, token string) *staleAttempt {
	if a := p.stale[job]; a != nil && a.token == token && a.runs() {
		return a
	}
	return nil
}

// editReport accepts the heartbeats of young stale attempts. The others learn that they must end.
func (p *Pairer) editReport(r Request, reply store.Reply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	verdicts := []store.Ack(reply.Str(replyVerdicts))
	for i := range verdicts {
		id, token := r.Values[valuesPerJob*i], r.Values[valuesPerJob*i+1]
		switch a := p.running(Job{r.Queue, id}, token); {
		case a == nil:
		case a.seemsValidTo(r.Copy):
			verdicts[i] = store.AckSettled
			reply[replyVerdicts] = string(verdicts)
		default:
			a.ends = time.Now()
		}
	}
}

// editTokens shows a copy the tokens of its stale attempts, when it looks up active jobs. The token
// of a later attempt stays, since that may run on this copy.
func (p *Pairer) editTokens(r Request, tokens []any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, id := range r.Values {
		a := p.stale[Job{r.Queue, id}]
		if a != nil && a.seemsValidTo(r.Copy) && (tokens[i] == a.valid || tokens[i] == nil) {
			tokens[i] = a.token
		}
	}
}

// editScan adds them when a copy lists all active jobs. The real entries stay, for the sweeper.
func (p *Pairer) editScan(r Request, reply store.Reply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var page []any
	for job, a := range p.stale {
		if job.Queue == r.Queue && a.seemsValidTo(r.Copy) {
			page = append(page, job.ID, a.token)
		}
	}
	reply[1] = append(page, reply.List(1)...)
}

// editLoad lets a stale attempt read the saved values, as long as the attempt beside it can.
func (p *Pairer) editLoad(ctx context.Context, r Request, reply store.Reply) (store.Reply, error) {
	id, token := r.Values[0], r.Values[1]
	p.mu.Lock()
	a := p.running(Job{r.Queue, id}, token)
	p.mu.Unlock()
	if a == nil {
		return reply, nil
	}
	valid, err := r.Queue.Store.Run(ctx, store.SaveScript, r.Queue.Name, id, a.valid)
	if valid.Str(replyVerdicts) != string(store.AckSettled) {
		p.endRefused(r)
	}
	return valid, err
}

// endRefused ends the stale attempts that a script names by id and token. Redis has refused them,
// and a pull worker sends no result after that.
func (p *Pairer) endRefused(r Request) {
	for i := 1; i < len(r.Values); i++ {
		p.End(Job{r.Queue, r.Values[i-1]}, r.Values[i], false)
	}
}

// End notes that an attempt has ended, if it is a stale one. returned says that its copy gave it back.
func (p *Pairer) End(job Job, token string, returned bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a := p.running(job, token); a != nil {
		a.ends = time.Now()
		a.spoiled = a.spoiled || returned
	}
}

// EndCopy ends the stale attempts of a copy whose process is gone.
func (p *Pairer) EndCopy(number int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.stale {
		if a.runs() && a.involves(number) {
			a.spoiled = true
		}
		if a.runs() && a.copy == number {
			a.ends = time.Now()
		}
	}
}

// Needs reports whether a kill of this copy would leave some kind without a complete overlap.
func (p *Pairer) Needs(number int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	survives := map[string]bool{} // by kind
	for _, a := range p.stale {
		if !a.spoiled {
			survives[a.kind] = survives[a.kind] || !a.runs() || !a.involves(number)
		}
	}
	return slices.Contains(slices.Collect(maps.Values(survives)), false)
}

// RanAfter reports whether a stale attempt of the job still ran after a time.
func (p *Pairer) RanAfter(job Job, at time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stale[job] != nil && p.stale[job].ends.After(at)
}

// Overlapped reports whether a stale attempt ran beside the attempt that has this fence.
func (p *Pairer) Overlapped(job Job, fence int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.stale[job]
	if a == nil || a.spoiled {
		return false
	}
	valid, _ := jobdata.SplitToken(a.valid)
	return jobdata.ParseInt(valid) == fence
}
