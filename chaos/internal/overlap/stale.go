package overlap

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// To overlap two attempts of a job, the Pairer gives one copy of the application a "stale" attempt that Redis does
// not know. Left alone, the copy would find that out at its next heartbeat or check, and would cancel the handler
// before the overlap shows anything. So for the first 10 s, the functions here change Redis's replies to that copy,
// so that the attempt looks valid.
//
// The rest of the file tracks when each stale attempt ends, so that the run can tell which jobs were really
// overlapped.

const (
	// hideFor is how long replies hide from a copy that its attempt is stale.
	hideFor = 10 * time.Second
	// Longest is the time after which a stale attempt counts as ended, if its copy has not reported the end.
	Longest = 30 * time.Second
)

// replyVerdicts is the position of the verdicts in the replies of the scripts report and save. A verdict is one
// letter for each job, which says whether Redis accepted the token.
const replyVerdicts = 2

// valuesPerJob is how many arguments a call of the script report has for each job. See lua/report.lua.
const valuesPerJob = 6

// staleAttempt is the attempt of a job that Redis does not know.
type staleAttempt struct {
	kind         string
	copy, beside int    // its own copy, and the copy that runs the real attempt
	token, valid string // its own token, and the token of the real attempt
	began, ends  time.Time
	spoiled      bool // its copy gave the job back, or one of the two copies ended too early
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

// editReport changes the reply to a heartbeat, so that a stale attempt is accepted for its first hideFor. After
// that the copy gets Redis's refusal, and the attempt counts as ended.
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

// editTokens changes the reply when a copy looks up the tokens of active jobs, so that the copy sees the tokens of
// its stale attempts. The token of a later attempt is left unchanged, because that attempt may run on this copy.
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

// editScan adds a copy's stale attempts to the reply when the copy lists all active jobs. The real entries stay,
// because the sweeper needs them.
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

// editLoad lets a stale attempt read the job's saved values, by repeating the read with the token of the real
// attempt. That works for as long as the real attempt holds the job.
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

// endRefused ends each stale attempt whose id and token are among the arguments of a script. Redis has refused that
// token, and a pull worker sends no result after such a refusal.
func (p *Pairer) endRefused(r Request) {
	for i := 1; i < len(r.Values); i++ {
		p.End(Job{r.Queue, r.Values[i-1]}, r.Values[i], false)
	}
}

// End notes that an attempt has ended. It ignores attempts that are not stale. returned says that the copy gave the
// job back.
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

// Needs reports whether a kill of this copy would leave some kind without any complete overlap, because the copy
// takes part in all the kind's overlaps so far and they are still running.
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
