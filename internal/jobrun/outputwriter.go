package jobrun

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
)

// outputWriter is the output of an attempt that runs in this process. A goroutine sends its text while
// there is any.
type outputWriter struct {
	claim *Claim
	ended chan struct{} // closed when the handler has returned

	mu        sync.Mutex
	buffer    joboutput.Buffer
	isProgram bool
	isClosed  bool          // further text is dropped
	idle      chan struct{} // closed when the goroutine ends; nil while none runs
	stop      context.CancelFunc
}

// Output returns a writer for the text output of this attempt, which callers and operators can stream while the job
// runs. The job keeps the first 64,000 and the last 192,000 bytes. A write never blocks or fails, and the writer is
// safe for concurrent use.
func (i *Info) Output() io.Writer { return i.writer(false) }

// ProgramOutput is Info.Output for the streams of a program.
func ProgramOutput(i *Info) io.Writer { return i.writer(true) }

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

// start runs under mu.
func (w *outputWriter) start() {
	if w.idle != nil || len(w.buffer.Unsent()) == 0 {
		return
	}
	var ctx context.Context
	ctx, w.stop = context.WithCancel(context.Background())
	w.idle = make(chan struct{})
	go w.sendAll(ctx)
}

func (w *outputWriter) sendAll(ctx context.Context) {
	for writes := w.next(ctx); writes != nil; writes = w.next(ctx) {
		sent, err := w.send(writes)
		skip := w.ended
		if err != nil { // also the last send must not repeat without a pause
			skip = nil
		}
		select {
		case <-time.After(joboutput.Pause(sent)):
		case <-skip:
		case <-ctx.Done():
		}
	}
}

// next returns what to send. After nil the goroutine must end.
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

// lastSendAfterStop bounds the wait once the context of the handler has ended. After Overrun, the node
// would decide without the result of the handler.
const lastSendAfterStop = Overrun / 4

// finish sends the rest at once, and reports whether Redis has all. ctx is that of the handler.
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

// finishOutput follows the handler, and precedes its result.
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
