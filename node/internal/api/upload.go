package api

import (
	"io"
	"math"
	"net/http"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/node/internal/web"
)

const streamIdle = 5 * time.Minute // between two reads of an upload

// upload reads a body that may be too large for memory.
type upload struct {
	*call
	budget  int    // bytes that may still be read
	tooLong error  // of a read without a budget
	resend  string // what the caller must send again if the node stops
}

// interruptOnStop lets a stop of the server end a read. Call forget before the handler returns.
func (u *upload) interruptOnStop() (forget func()) {
	return web.OnStop(u.stopping, func() { _ = http.NewResponseController(u.w).SetReadDeadline(time.Now()) })
}

// Read reads the body. One of known length fills p, so that its jobs share a call to Redis.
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

// answerEarly lets the answer begin before the body has ended. It reports false if a middleware
// prevents that: the server would then drop the rest of the body.
func (u *upload) answerEarly() bool {
	u.w.Header().Set("Connection", "close")
	return http.NewResponseController(u.w).EnableFullDuplex() == nil
}

// skipRest drops the rest of the body. A client that reads only after it has sent everything
// would otherwise see a broken connection, and not the answer.
func (u *upload) skipRest() {
	if (!u.answerEarly() || u.r.ContentLength > 0 || access.IsProxied(u.r)) && u.budget > 0 {
		u.budget = math.MaxInt
		_, _ = io.Copy(io.Discard, u) // the first error is in the answer
	}
}
