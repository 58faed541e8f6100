package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/queue"
)

// Limits of one chunk, which is in memory or sent to Redis at a time. Two more chunks can be
// in preparation.
const (
	chunkLines = 1000
	chunkBytes = 4 << 20
)

// fileEnqueue stores a stream of jobs chunk by chunk, while the next chunk is read.
type fileEnqueue struct {
	send     func(context.Context, []queue.Request) []queue.Result
	explain  func(error) error
	base     queue.Request // defaults of a job
	source   string        // name of the input
	existsOK bool          // an existing id is not an error
	warns    bool          // print warnings about stored jobs
	out      *cli.Output
	list     *cli.Listing
	errOut   io.Writer
	bar      cli.ProgressBar

	stored, bad int        // jobs
	last        inputPlace // of the last job that was handled
	notes       notes
	fault       error // of Redis
}

// item is one job of the input.
type item struct {
	place   inputPlace
	request queue.Request
	err     error // the job is bad
	warning error // about a job that is stored all the same
}

// chunk is some jobs in the order of the input.
type chunk struct {
	items []item
	bytes int64 // of the input until here
	err   error // that ended the reading
}

// fileResult is the JSON of one job.
type fileResult struct {
	Line    int    `json:"line"`
	Element int    `json:"element,omitempty"` // of an array
	ID      string `json:"id,omitempty"`
	Existed bool   `json:"existed,omitempty"` // and was not stored again
	duplicateView
	Error string `json:"error,omitempty"`
}

// run returns when the input ends, Redis or stdout fails, or ctx ends. Its goroutine can be
// left behind in a read that cannot be ended; the process ends soon.
func (b *fileEnqueue) run(ctx context.Context, in io.Reader) error {
	chunks, stop := make(chan chunk), make(chan struct{})
	defer close(stop)
	go b.read(&texts{lines: newLines(in)}, chunks, stop)
	for {
		select {
		case c := <-chunks:
			if err := b.store(ctx, c); err != nil {
				return err
			}
			if c.err != nil {
				return b.end(c.err)
			}
		case <-ctx.Done():
			return b.abort(context.Cause(ctx))
		}
	}
}

// read makes chunks of the jobs that can be read without waiting, and at least one: if a
// program writes one line a minute each job is stored at once.
func (b *fileEnqueue) read(t *texts, chunks chan<- chunk, stop <-chan struct{}) {
	for {
		c := b.chunk(t)
		select {
		case chunks <- c:
		case <-stop:
			return
		}
		if c.err != nil {
			return
		}
	}
}

func (b *fileEnqueue) chunk(t *texts) (c chunk) {
	size := 0
	for {
		text, err := t.next()
		c.bytes = t.bytes
		switch {
		case errors.Is(err, errLongLine), errors.Is(err, errOpenArray):
			c.items = append(c.items, item{place: t.place, err: err})
		case err != nil:
			c.err = err
			return c
		default:
			r, err := decodeJob(text, b.base)
			it := item{place: t.place, request: r, err: t.locate(text, err)}
			if err == nil {
				it.warning = prepareWebhook(&it.request)
			}
			c.items = append(c.items, it)
			size += len(r.Payload)
		}
		if len(c.items) >= chunkLines || size >= chunkBytes || len(c.items) > 0 && !t.ready() {
			return c
		}
	}
}

// store sends the good jobs of a chunk and prints the result of each. A signal does not
// interrupt it, since the results would be unknown.
func (b *fileEnqueue) store(ctx context.Context, c chunk) error {
	var requests []queue.Request
	for _, it := range c.items {
		if it.err == nil {
			requests = append(requests, it.request)
		}
	}
	results := b.send(context.WithoutCancel(ctx), requests)
	groups := faults{w: b.errOut, before: b.bar.Clear}
	for _, it := range c.items {
		var res queue.Result
		if it.err == nil {
			res, results = results[0], results[1:]
		}
		b.report(it, res, &groups)
	}
	groups.flush()
	err := cmp.Or(b.out.Flush(), b.fault)
	b.bar.Set(c.bytes)
	if err != nil {
		return b.abort(err)
	}
	return nil
}

// report writes the id of a stored job to stdout, and the error of another one to stderr.
func (b *fileEnqueue) report(it item, res queue.Result, groups *faults) {
	b.last = it.place
	view := fileResult{Line: it.place.line, Element: it.place.element, ID: res.ID, duplicateView: duplicateOf(res)}
	err := it.err
	if err == nil {
		view.Existed = b.existsOK && errors.Is(res.Err, queue.ErrExists)
		if !view.Existed && !view.Duplicate {
			err = b.jobError(res.Err)
		}
	}
	if err != nil {
		b.bad++
		groups.add(it.place, err.Error())
		view.Error = err.Error()
	} else {
		b.stored++
		if view.Duplicate && b.warns {
			groups.add(it.place, "another job has the key: "+view.effect())
		} else if it.warning != nil && b.warns {
			groups.add(it.place, "stored, but "+it.warning.Error())
		}
		if !view.Existed {
			b.notes.add(&it.request, it.place)
		}
	}
	switch {
	case b.out.JSON:
		_ = b.list.Add(view) // flush returns the error
	case err == nil:
		_ = b.out.Print(res.ID, "\n")
	}
}

// jobError returns the error of one job without its queue and id, and records an error that is not
// about the job.
func (b *fileEnqueue) jobError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, queue.ErrExists):
		return queue.ErrExists
	case errors.Is(err, queue.ErrBadInput):
		return err
	}
	if b.fault == nil || errors.Is(err, queue.ErrUnknown) {
		b.fault = b.explain(err)
	}
	if errors.Is(err, queue.ErrUnknown) {
		return fmt.Errorf("it is not known whether the job was stored: %s", connect.RedisMessage(err))
	}
	return b.explain(err)
}

// end is called at the end of the input.
func (b *fileEnqueue) end(err error) error {
	b.bar.Clear()
	if !errors.Is(err, io.EOF) {
		return b.abort(cli.BadDataf("the input cannot be read: %w", cli.FileError(err)))
	}
	if err := b.list.End(nil, ""); err != nil {
		return b.abort(err)
	}
	switch {
	case b.bad == 0 && b.stored == 0:
		fmt.Fprintln(b.errOut, "no jobs in", b.source)
		return nil
	case b.bad == 0:
		return nil
	case b.stored == 0:
		return cli.BadDataf("no job was stored: %s", b.failures())
	}
	return cli.Failedf("%d jobs are stored; %s", b.stored, b.failures())
}

func (b *fileEnqueue) failures() string {
	what := "line"
	if b.last.element > 0 {
		what = "element"
	}
	if b.bad == 1 {
		return "the " + what + " named above is not"
	}
	return fmt.Sprintf("the %d %ss named above are not", b.bad, what)
}

// abort ends a run that Redis, stdout or the input has stopped.
func (b *fileEnqueue) abort(err error) error {
	b.bar.Clear()
	_ = b.list.End(nil, "") // closes the JSON array; err matters more
	code := cli.CodeOf(err)
	if b.stored > 0 {
		code = cli.ExitFailed
	}
	rest := fmt.Sprintf("stopped after %s with %d jobs stored, the rest was not sent", b.last.to(b.last), b.stored)
	return cli.Errorf(code, cli.HintOf(err), "%w; %s", err, rest)
}

// inputPlace is the place of a job in the input.
type inputPlace struct {
	n       int // number of the job, from 1
	line    int // of its start
	element int // of an array, from 1; 0 without one
}

// to describes the places from p to last: "lines 3 to 5", "element 7 (line 1)".
func (p inputPlace) to(last inputPlace) string {
	lines := numbers("line", p.line, last.line)
	if p.element == 0 || last.element < p.element {
		return lines
	}
	return numbers("element", p.element, last.element) + " (" + lines + ")"
}

func numbers(what string, first, last int) string {
	if first == last {
		return fmt.Sprintf("%s %d", what, first)
	}
	return fmt.Sprintf("%ss %d to %d", what, first, last)
}

// faults prints the errors of jobs. Neighbours with the same error are one line.
type faults struct {
	w           io.Writer
	before      func() // called before each line
	first, last inputPlace
	text        string
}

func (f *faults) add(at inputPlace, text string) {
	if f.text == text && at.n == f.last.n+1 {
		f.last = at
		return
	}
	f.flush()
	f.first, f.last, f.text = at, at, text
}

func (f *faults) flush() {
	if f.text != "" {
		f.before()
		fmt.Fprintf(f.w, "kelpie: %s: %s\n", f.first.to(f.last), f.text)
	}
	f.text = ""
}
