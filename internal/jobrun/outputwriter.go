package jobrun

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A handler or an external program can write text that users follow while the job runs, like the output of a
// command in a terminal. A write must neither block nor fail when Redis is slow. So the text goes into a buffer,
// and a goroutine sends it to Redis in the background. When the handler has returned, the attempt waits for up to 2
// seconds until the rest is stored, because Redis must get the text before the result that ends the job.

// outputWriter is the writer that Info.Output returns. Its goroutine, sendAll, runs only while there is unsent
// text.
type outputWriter struct {
	claim *Claim
	ended chan struct{} // closed when the handler has returned

	mu        sync.Mutex
	buffer    joboutput.Buffer
	isProgram bool               // the text comes from an external program: see ProgramOutput
	isClosed  bool               // further text is dropped
	idle      chan struct{}      // closed when the goroutine ends; nil while none runs
	stop      context.CancelFunc // makes the goroutine end
}

// Output returns a writer for the text output of this attempt, which callers and operators can stream while the job
// runs. The job keeps the first 64,000 and the last 192,000 bytes. A write never blocks or fails, and the writer is
// safe for concurrent use.
func (i *Info) Output() io.Writer { return i.writer(false) }

// ProgramOutput is like Info.Output, and marks the text as the output of an external program.
func ProgramOutput(i *Info) io.Writer { return i.writer(true) }

// writer returns the attempt's outputWriter, and creates it at the first call. An Info that a test has made has no
// store to send to, so its text is discarded.
func (i *Info) writer(isProgram bool) io.Writer {
	var w *outputWriter
	i.change(func(o *output) {
		if o.text == nil {
			o.text = &outputWriter{claim: i.claim, ended: make(chan struct{}), isClosed: o.hasReturned}
		}
		w = o.text
	})
	if w == nil || i.claim.store == nil {
		return io.Discard
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isProgram = w.isProgram || isProgram
	return w
}

func (w *outputWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isClosed {
		w.buffer.Add(p)
		w.start()
	}
	return len(p), nil
}

// start starts the goroutine if there is unsent text and the goroutine is not running. The caller must hold mu.
func (w *outputWriter) start() {
	if w.idle != nil || len(w.buffer.Unsent()) == 0 {
		return
	}
	var ctx context.Context
	ctx, w.stop = context.WithCancel(context.Background())
	w.idle = make(chan struct{})
	go w.sendAll(ctx)
}

// sendAll sends the buffer until it is empty or ctx ends. It pauses after each send, to limit the load on Redis.
// Once the handler has returned, it skips the pause, because the result of the attempt is waiting.
func (w *outputWriter) sendAll(ctx context.Context) {
	for writes := w.next(ctx); writes != nil; writes = w.next(ctx) {
		sent, err := w.send(writes)
		skip := w.ended
		if err != nil { // always pause after an error, so that a failing send is not repeated in a tight loop
			skip = nil
		}
		select {
		case <-time.After(joboutput.Pause(sent)):
		case <-skip:
		case <-ctx.Done():
		}
	}
}

// next returns the pieces of text to send. If there are none or ctx has ended, it marks the goroutine as ended and
// returns nil, and the goroutine must then return.
func (w *outputWriter) next(ctx context.Context) (writes []store.OutputWrite) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.buffer.Unsent() {
		writes = append(writes, store.OutputWrite{ID: w.claim.ID, Token: w.claim.token, IsProgram: w.isProgram, Piece: p, Enqueued: w.claim.header.Enqueued})
	}
	if writes == nil || ctx.Err() != nil {
		w.stop()
		close(w.idle)
		w.idle, writes = nil, nil
	}
	return writes
}

// send writes the pieces to Redis, marks them as sent, and returns their size.
func (w *outputWriter) send(writes []store.OutputWrite) (bytes int, _ error) {
	ack, err := w.claim.store.WriteSharedOutput(w.claim.Queue, writes)
	if err != nil {
		return 0, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, piece := range writes {
		w.buffer.Sent(piece.End())
		bytes += len(piece.Text)
	}
	if ack == store.AckStale { // the attempt has lost its job
		w.isClosed, w.buffer = true, joboutput.Buffer{}
	}
	return bytes, nil
}

// lastSendAfterStop limits the wait for the last send once the handler's context has ended. It is well below
// Overrun, because after that time the node would decide the attempt without the handler's result.
const lastSendAfterStop = Overrun / 4

// finish closes the writer, sends the remaining text at once, and reports whether that has ended in time. It waits
// for at most joboutput.LastSendWait. ctx is the handler's context.
func (w *outputWriter) finish(ctx context.Context) bool {
	w.mu.Lock()
	w.buffer.End()
	w.start()
	w.isClosed = true
	idle, stop := w.idle, w.stop
	w.mu.Unlock()
	close(w.ended)
	if idle == nil {
		return true
	}
	defer stop()
	limit := time.After(joboutput.LastSendWait)
	select {
	case <-idle:
		return true
	case <-limit:
		return false
	case <-ctx.Done():
	}
	select {
	case <-idle:
		return true
	case <-limit:
	case <-time.After(lastSendAfterStop):
	}
	return false
}

// finishOutput stores the rest of the attempt's text, and writes a warning to the job's log if it cannot. Call it
// after the handler has returned, and before the result is sent.
func (c *Claim) finishOutput(ctx context.Context) {
	if c.output.Load() == nil {
		return
	}
	var w *outputWriter
	c.change(func(o *output) {
		if !o.hasReturned {
			w, o.hasReturned = o.text, true
		}
	})
	if w != nil && !w.finish(ctx) {
		c.Log("warning: the end of the output could not be stored")
	}
}
