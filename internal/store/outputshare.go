package store

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
)

// A call of appendoutput.lua costs Redis about ten times as much as one more line in it. So the jobs that run in this
// process share their calls. For example, 100 jobs of a queue each write a line at about the same time. The
// first lines are sent at once, and all lines that come while that call is on its way go in the next call. No
// timer delays a job that writes alone.

// longestOutputTurn is how long a call waits at most for the reply to the call before it. The wait is limited,
// because a call that hangs on a broken connection must not hold up the output of the whole queue.
const longestOutputTurn = 50 * time.Millisecond

// sharedOutput is one call of WriteOutput with the text of several jobs.
type sharedOutput struct {
	writes []OutputWrite
	bytes  int
	isSent bool // the call is on its way, so no more text can be added

	done chan struct{} // closed when acks and err are set
	acks []Ack
	err  error
}

// outputShares contains the newest unanswered call of each queue.
type outputShares struct {
	mu     sync.Mutex // also guards the fields writes, bytes and isSent of the calls
	newest map[string]*sharedOutput
}

// WriteSharedOutput is like WriteOutput for the pieces of one attempt, but sends them in one call with the output
// of other jobs. It returns Redis's answer to the first piece, within joboutput.LastSendWait.
func (c *Store) WriteSharedOutput(queue string, writes []OutputWrite) (Ack, error) {
	bytes := 0
	for _, w := range writes {
		bytes += len(w.Text)
	}
	shares := &c.outputShares
	shares.mu.Lock()
	before := shares.newest[queue]
	call := before
	isFirst := call == nil || call.isSent || call.bytes+bytes > MaxBatchBytes
	if isFirst {
		call = &sharedOutput{done: make(chan struct{})}
		shares.newest[queue] = call
	}
	at := len(call.writes)
	call.writes = append(call.writes, writes...)
	call.bytes += bytes
	shares.mu.Unlock()

	if isFirst {
		c.sendShared(queue, call, before)
	}
	<-call.done
	if call.err != nil {
		return 0, call.err
	}
	return call.acks[at], nil
}

// sendShared sends a call when the call before it, which may be nil, has been answered.
func (c *Store) sendShared(queue string, call, before *sharedOutput) {
	ctx, cancel := context.WithTimeout(context.Background(), joboutput.LastSendWait)
	defer cancel()
	if before != nil {
		select {
		case <-before.done:
		case <-time.After(longestOutputTurn):
		}
	}
	// Jobs that were claimed together are probably about to write too. So let other goroutines run, and repeat that
	// for as long as they add more text.
	shares := &c.outputShares
	for pieces, isSent := 0, false; !isSent; {
		runtime.Gosched()
		shares.mu.Lock()
		isSent = len(call.writes) == pieces || len(call.writes) >= reportBatch
		pieces, call.isSent = len(call.writes), isSent
		shares.mu.Unlock()
	}
	call.acks, call.err = c.WriteOutput(ctx, queue, call.writes)
	shares.mu.Lock()
	if shares.newest[queue] == call {
		delete(shares.newest, queue)
	}
	shares.mu.Unlock()
	close(call.done)
}
