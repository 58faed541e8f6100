package webhook

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"mime"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/basics/weburl"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// After a webhook has been sent, the receiver's answer decides what happens to the job. For example, 200 completes
// the job, 410 makes it dead, and 503 leads to another attempt after a wait. That decision is called a verdict
// here.
//
// If the delivery has failed, the job's error must tell a person why. It quotes the beginning of the answer, or
// names the phase in which the request got stuck, such as "negotiating TLS". The receiver is not trusted, so its
// text is limited in size and cleaned of control characters.

// answer is an HTTP response.
type answer struct {
	status  int
	header  http.Header
	at      time.Time // by Redis's clock
	excerpt string    // the beginning of the body, printable
	bad     error     // why the body cannot be used as the job's result or as jobs to add to its flow
}

// verdict turns the answer into the result of the attempt. A status makes the job dead only if neither time nor a
// new version of the receiver can change it, so even a 404 is retried. Undefined codes count as 500, as the HTTP
// specification asks.
func (a answer) verdict(maxRetryAfter time.Duration) verdict {
	switch {
	case a.bad != nil:
		return verdict{fate: discarded, err: a.bad}
	case a.status >= 200 && a.status <= 299:
		return verdict{fate: delivered}
	case a.status <= 399:
		return verdict{fate: discarded, err: a.failure(a.redirect())}
	case a.status == http.StatusGone:
		return verdict{fate: discarded, err: a.failure("the receiver wants no more webhooks")}
	// The receiver refuses the body, and a retry would send the same body.
	case a.status == http.StatusRequestEntityTooLarge, a.status == http.StatusUnprocessableEntity:
		return verdict{fate: discarded, err: a.failure("")}
	}
	if wait, asked := retryAfter(a.header, a.at, maxRetryAfter); asked && wait > 0 {
		return verdict{fate: again, wait: wait, err: a.failure("asks to wait " + wait.String())}
	}
	return verdict{fate: again, err: a.failure("")}
}

// redirect returns the remark for the error of a redirected job, including the address to which the redirect leads.
func (a answer) redirect() string {
	if a.status <= 299 {
		return ""
	}
	where := strings.TrimSpace(printable(weburl.Clip(a.header.Get("Location"), 200)))
	if where == "" {
		return "redirects are not followed"
	}
	return "redirects are not followed, Location: " + where
}

func (a answer) failure(remark string) error {
	text := fmt.Sprintf("answer %d %s", a.status, http.StatusText(a.status))
	text = strings.TrimSpace(text)
	if remark != "" {
		text += " (" + remark + ")"
	}
	if a.excerpt != "" {
		text += ": " + a.excerpt
	}
	return &weburl.StatusError{Status: a.status, Text: text}
}

// fate is the next step for a job after an attempt.
type fate int

const (
	delivered   fate = iota
	again            // retried after the backoff, and not before verdict.wait
	discarded        // dead at once
	postponed        // snoozed for verdict.wait; nothing was sent, so no attempt is spent
	interrupted      // the node ended the attempt, and its reason decides what follows
	decided          // verdict.err already tells the node what to do, and is returned unchanged
)

// verdict is the result of an attempt. outcome converts it to an error of package queue.
type verdict struct {
	fate fate
	wait time.Duration
	err  error
}

func (v verdict) outcome(job *queue.Info) error {
	switch v.fate {
	case delivered:
		return nil
	case discarded:
		return queue.Discard(v.err)
	case decided:
		return v.err
	case postponed:
		return queue.Snooze(v.wait)
	}
	if pause := pauseAfter(job); pause > 0 {
		return queue.RetryIn(max(v.wait, pause), v.err)
	}
	if v.wait > 0 {
		return queue.RetryAfter(v.wait, v.err)
	}
	return v.err
}

// pauses are the waits between the DefaultMaxAttempts attempts of a webhook. They add up to about a day.
var pauses = [DefaultMaxAttempts - 1]time.Duration{
	5 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute,
	time.Hour, 2 * time.Hour, 4 * time.Hour, 7 * time.Hour, 10 * time.Hour,
}

// pauseAfter returns the wait after a failed attempt, from the table pauses. It adds up to 10 % at random, so that
// jobs that failed together are not retried together. It returns 0 if the job's ordinary backoff applies instead,
// because the job has its own backoff or fewer than DefaultMaxAttempts attempts.
func pauseAfter(job *queue.Info) time.Duration {
	if job.MaxAttempts < DefaultMaxAttempts || job.Backoff() != (queue.Backoff{}) {
		return 0
	}
	pause := pauses[min(max(job.Attempt, 1), len(pauses))-1]
	return pause + rand.N(pause/10)
}

// retryAfter returns the wait that Retry-After asks for, at most limit. received is
// used only if the response has no Date. ok is false if there is no valid Retry-After.
// A date in the past gives a wait of 0.
func retryAfter(h http.Header, received time.Time, limit time.Duration) (wait time.Duration, ok bool) {
	for _, value := range h.Values("Retry-After") {
		asked, readable := seconds(value, limit)
		if !readable {
			asked, readable = untilDate(value, h.Get("Date"), received)
		}
		if readable {
			wait, ok = max(wait, min(asked, limit)), true
		}
	}
	return wait, ok
}

// seconds parses a whole number of seconds. A number that overflows gives limit.
func seconds(value string, limit time.Duration) (time.Duration, bool) {
	if value == "" || strings.Trim(value, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n > int64(limit/time.Second) {
		return limit, true
	}
	return time.Duration(n) * time.Second, true
}

// untilDate returns the time until the date in value. It counts from the answer's Date header if that is valid, so
// that a wrong clock of the receiver does not change the wait.
func untilDate(value, date string, received time.Time) (time.Duration, bool) {
	then, err := http.ParseTime(value)
	if err != nil {
		return 0, false
	}
	if now, err := http.ParseTime(date); err == nil {
		received = now
	}
	return max(then.Sub(received), 0), true
}

// An error quotes at most excerptBytes of a body. After that, about answerBytes more are read and dropped.
const (
	excerptBytes = 1 << 10
	answerBytes  = 64 << 10 // if the body is longer, its connection cannot be reused
)

// readExcerpt returns the beginning of an answer's body as printable text. It also reads the rest, up to
// answerBytes, so that the connection can be reused. It ignores read errors, because only the status decides the
// outcome. A compressed body is described and not unpacked, because a small body can unpack to a huge one.
func readExcerpt(a *http.Response) string {
	first, _ := io.ReadAll(io.LimitReader(a.Body, excerptBytes+utf8.UTFMax))
	more, _ := io.CopyN(io.Discard, a.Body, answerBytes)
	if coding := a.Header.Get("Content-Encoding"); len(first) > 0 && coding != "" && !strings.EqualFold(coding, "identity") {
		return fmt.Sprintf("(%s, %s)", printable(weburl.Clip(coding, 50)), size(a.ContentLength, int64(len(first))+more))
	}
	text := printable(decodeCharset(first, a.Header.Get("Content-Type")))
	if len(first) <= excerptBytes && len(text) <= excerptBytes {
		return strings.TrimSpace(text)
	}
	return weburl.Clip(text, excerptBytes) + " ... (cut at 1 KiB)"
}

// takeResult stores the body as the job's result if the body is JSON. If a later step of a flow reads the result,
// any body is stored.
//
// A body over 64 KiB is an error if such a step needs it, or if a caller waits for the result and the body is meant
// as JSON. In all other cases a body that is too large or incomplete is only noted in the job's log.
func takeResult(job *queue.Info, h http.Header, body io.Reader) error {
	result, err := io.ReadAll(io.LimitReader(body, queue.MaxResult+1))
	text, large := plaintext.Decode(result), len(result) > queue.MaxResult
	switch {
	case large && (jobrun.IsInput(job) || jobrun.IsAwaited(job) && meantAsJSON(h, text)):
		return fmt.Errorf("the webhook was delivered, but its answer is over the limit of %d KiB for a result: let the receiver store the data and answer with its key", queue.MaxResult>>10)
	case large:
		job.Log("no result: the body of the answer is over 64 KiB")
	case err != nil:
		job.Log("no result: the body of the answer did not arrive completely")
	case json.Valid(text):
		return job.Result(text)
	case jobrun.IsInput(job):
		return job.Result(result)
	}
	return nil
}

// size formats the length of a body: its Content-Length if there is one, and otherwise the number of bytes read.
func size(declared, read int64) string {
	if declared <= 0 && read > answerBytes {
		return "more than " + humanize.IBytes(answerBytes)
	}
	return humanize.IBytes(uint64(cmp.Or(max(declared, 0), read)))
}

// decodeCharset returns text as UTF-8, by the charset that contentType names.
func decodeCharset(text []byte, contentType string) string {
	_, params, _ := mime.ParseMediaType(contentType)
	charset, err := htmlindex.Get(params["charset"])
	if err != nil || charset == unicode.UTF8 {
		return string(text)
	}
	decoded, err := charset.NewDecoder().Bytes(text)
	if err != nil {
		return string(text)
	}
	return string(decoded)
}

// printable returns text as valid UTF-8, and replaces all control characters except newlines and tabs.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if isControl(r) && r != '\n' || r >= 0x80 && r <= 0x9F {
			return utf8.RuneError
		}
		return r
	}, strings.ToValidUTF8(text, string(utf8.RuneError)))
}

// phase is the stage that a request has reached. Errors name it.
type phase int32

const (
	lookingUp phase = iota
	connecting
	shakingHands
	sending
	waiting
	reading
)

func (p phase) String() string {
	return [...]string{
		"looking up the host", "connecting", "negotiating TLS",
		"sending the request", "waiting for the answer", "reading the answer",
	}[p]
}

// progress records the phase that a request has reached. It is atomic, because the transport's goroutines write it,
// even after the request has been given up.
type progress struct{ at atomic.Int32 }

func (p *progress) get() phase { return phase(p.at.Load()) }

// reach advances the phase. It never returns to an earlier phase, because the hooks for sending and for reading can
// run in either order.
func (p *progress) reach(to phase) {
	for old := p.at.Load(); old < int32(to); old = p.at.Load() {
		if p.at.CompareAndSwap(old, int32(to)) {
			return
		}
	}
}

// watchPhase returns a context whose request records its phase in the returned progress. If host is an IP address,
// there is no DNS lookup, so the first phase is connecting.
func watchPhase(ctx context.Context, host string) (context.Context, *progress) {
	p := &progress{}
	if _, err := netip.ParseAddr(host); err == nil {
		p.reach(connecting)
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart:      func(string, string) { p.reach(connecting) },
		TLSHandshakeStart: func() { p.reach(shakingHands) },
		GotConn:           func(httptrace.GotConnInfo) { p.reach(sending) },
		WroteRequest: func(w httptrace.WroteRequestInfo) {
			if w.Err == nil { // it is also called for a request that was given up
				p.reach(waiting)
			}
		},
		GotFirstResponseByte: func() { p.reach(reading) },
	}), p
}

// timeoutError means that timeout_ms has passed.
type timeoutError struct {
	after time.Duration
	phase phase
}

func (e *timeoutError) Error() string {
	return fmt.Sprintf("timed out after %v while %s", e.after, e.phase)
}
func (e *timeoutError) Timeout() bool { return true }

// noAnswerError is a transport error. Its text may quote the peer, so it is
// truncated like a response body.
type noAnswerError struct {
	phase phase
	err   error
}

func (e *noAnswerError) Error() string {
	return "while " + e.phase.String() + ": " + weburl.Clip(printable(e.err.Error()), excerptBytes)
}
func (e *noAnswerError) Unwrap() error { return e.err }
