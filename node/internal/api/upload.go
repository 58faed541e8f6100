package api

import (
	"io"
	"math"
	"net/http"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/node/internal/web"
)

// A bulk enqueue or a flow can have a body of any size, which may take minutes to arrive. The server's usual
// timeouts would cut it off, and it may not fit in memory. An upload reads such a body piece by piece, and renews
// the timeout with each read. It ends at once when the node stops, and tells the caller what to send again.

const streamIdle = 5 * time.Minute // the longest pause between two reads of an upload

// upload is an io.Reader for a request body. Its user must renew budget, which keeps an endless line from being
// read forever.
type upload struct {
	*call
	budget  int    // bytes that may still be read
	tooLong error  // returned by Read when the budget is used up
	resend  string // what the caller must send again if the node stops
}

// interruptOnStop lets a stop of the server end a read. Call forget before the handler returns.
func (u *upload) interruptOnStop() (forget func()) {
	return web.OnStop(u.stopping, func() { _ = http.NewResponseController(u.w).SetReadDeadline(time.Now()) })
}

// Read reads from the body. If the body's length is known, it waits until p is full, so that more jobs share one
// call to Redis.
func (u *upload) Read(p []byte) (int, error) {
	if u.budget <= 0 {
		return 0, u.tooLong
	}
	control := http.NewResponseController(u.w)
	_ = control.SetReadDeadline(time.Now().Add(streamIdle)) // the read reports a closed connection
	web.SuspendWriteTimeout(u.w)
	n, err := 0, u.stopping.Err()
	if err != nil { // the stop came between two reads, and the server must not wait for the rest of the body
		_ = control.SetReadDeadline(time.Now())
	}
	for err == nil && n < len(p) && (n == 0 || u.r.ContentLength > 0) {
		var more int
		more, err = u.r.Body.Read(p[n:])
		n += more
	}
	switch u.budget -= n; {
	case err == nil, err == io.EOF:
		return n, err
	case u.stopping.Err() != nil:
		return n, draining.errorf("the node stops; send %s to another node", u.resend)
	}
	return n, unreadable(err)
}

// answerEarly prepares for an answer that begins before the body has ended. It returns false if a middleware
// prevents that. The server would then drop the rest of the body at the first write.
func (u *upload) answerEarly() bool {
	u.w.Header().Set("Connection", "close")
	return http.NewResponseController(u.w).EnableFullDuplex() == nil
}

// skipRest reads and discards the rest of the body. Otherwise a client that reads only after it has sent everything
// would see a broken connection, and not the answer.
func (u *upload) skipRest() {
	if (!u.answerEarly() || u.r.ContentLength > 0 || access.IsProxied(u.r)) && u.budget > 0 {
		u.budget = math.MaxInt
		_, _ = io.Copy(io.Discard, u) // the first error is in the answer
	}
}
