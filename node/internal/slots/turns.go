package slots

import "time"

// Suppose that a node has 10 workers and 10 busy queues whose handlers take 20 µs. If each queue had its share of
// one worker, each job would need a call to Redis of its own, and the node would spend its time on calls. So such
// queues combine their shares, and take turns at using them: one queue, the holder of the turn, runs batches of 9
// jobs for 2 ms, and then the next queue does. Over time each queue gets as many jobs as its weight says.
//
// The tenth worker stays free for the other queues, because the next batch may turn out to be long. A queue whose
// batch has not ended after StuckTurn loses its turn, and goes back to its share. Queues that do not take turns, such
// as those with long jobs, few jobs or a limit, keep their shares all the time.

const (
	longestTurn  = 2 * time.Millisecond   // the end of a turn costs one call, which only reports results
	longestRound = 250 * time.Millisecond // above 125 queues the turns get shorter, down to one batch

	// StuckTurn is the time after which a queue's batch shows that its jobs are not short any more.
	StuckTurn = 20 * time.Millisecond

	// Turns pay only if they make the batches much larger, and if the free worker is a small loss.
	fewestInTurns = 3  // the fewest queues that must take part
	smallestTurn  = 4  // the fewest slots that the holder must get
	largeShare    = 50 // the slots per queue from which turns are needless, because a call then costs each job little
)

// turns is the state of the queues that take turns at whole batches.
type turns struct {
	queues int    // the number of queues with Queue.takesTurns
	holder *Queue // the queue whose turn it is; nil while no turns apply
	ends   time.Time
	stuck  *time.Timer
}

// SetTakesTurns notes whether a queue can fill whole batches with short jobs. Call it before each Commit.
func (p *Pool) SetTakesTurns(s *Queue, can bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setTakesTurns(s, can && !p.strict && s.Limit() >= p.size)
}

func (p *Pool) setTakesTurns(s *Queue, takes bool) {
	if takes && !s.takesTurns {
		p.turns.queues++
	} else if !takes && s.takesTurns {
		p.turns.queues--
	}
	s.takesTurns = takes
}

// pooledShare is how many slots the holder may have, if the queues that take turns have this part of the weight of
// all queues that want slots.
func pooledShare(size, turnWeight, weight int) int { return min(size*turnWeight/weight, size-1) }

// keepTurnValid passes the turn on if its holder has no use for it, and begins turns as soon as they pay.
func (p *Pool) keepTurnValid() {
	holder := p.turns.holder
	isInUse := holder != nil && holder.takesTurns && p.wants(holder)
	isNeedless := holder == nil && p.turns.queues < fewestInTurns
	if !isInUse && !isNeedless {
		p.passTurn()
	}
}

// endTurnIfOver is called when a queue asks for its next batch. At this moment its slots are free, so the next
// holder gets a whole batch too.
func (p *Pool) endTurnIfOver(s *Queue) {
	if p.turns.holder == s && !time.Now().Before(p.turns.ends) {
		p.passTurn()
		p.offer()
	}
}

// passTurn gives the turn to the queue that has had the fewest jobs for its weight, or ends the turns if they do not pay.
func (p *Pool) passTurn() {
	t := &p.turns
	var next *Queue
	var queues, turnWeight, weight int
	for _, s := range p.queues {
		if !p.wants(s) {
			continue
		}
		weight += s.weight
		if !s.takesTurns {
			continue
		}
		queues, turnWeight = queues+1, turnWeight+s.weight
		if next == nil || byTurn(s, next) < 0 {
			next = s
		}
	}
	t.holder = nil
	if queues < fewestInTurns {
		return
	}
	if slots := pooledShare(p.size, turnWeight, weight); slots < smallestTurn || slots >= largeShare*queues {
		return
	}
	t.holder = next
	t.ends = time.Now().Add(min(longestTurn, longestRound/time.Duration(queues)))
	if t.stuck == nil {
		t.stuck = time.AfterFunc(StuckTurn, p.endStuckTurn)
	} else {
		t.stuck.Reset(StuckTurn)
	}
}

// endStuckTurn takes the turn from a holder whose handlers or whose call to Redis have not returned.
func (p *Pool) endStuckTurn() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := &p.turns; t.holder != nil && time.Now().After(t.ends) { // otherwise a new turn has begun while the timer fired
		p.setTakesTurns(t.holder, false)
		p.passTurn()
		p.offer()
	}
}
