// Package webhook sends HTTP requests as jobs, with retries and signatures. It provides the handler for the
// job kind "webhook".
//
//	h, err := webhook.New(webhook.Options{})
//	node.Handle(n, webhook.Kind, h.Deliver)
//
// The payload of a job is one JSON object, which is a [Request] in Go. An unknown, duplicate or misspelt
// field is an error:
//
//	{
//	  "url":         "https://example.com/hooks",  // http or https, no user or password
//	  "method":      "POST",                       // DELETE GET HEAD OPTIONS PATCH POST PUT
//	  "headers":     {"Authorization": "Bearer x"},
//	  "body":        {"any": "JSON value"},        // sent byte for byte
//	  "body_text":   "or any text",                // at most one of the three bodies
//	  "body_base64": "b3IgYW55IGJ5dGVz",
//	  "timeout_ms":  30000                         // from connecting to the answer; 1 to 600,000
//	}
//
// "body": null sends the four bytes null. Without a body, PATCH, POST and PUT send
// "Content-Length: 0". The default Content-Type follows from the kind of body: application/json,
// text/plain; charset=utf-8 or application/octet-stream. A payload that cannot be read, or that
// breaks a rule for URLs, headers or addresses, makes the job dead at the first attempt: the job has
// failed for good, and is not retried.
//
// # Headers
//
//   - Webhook-Id is the ID of the job, the same in all attempts. A delivery may be repeated:
//     a receiver should remember the IDs that it has handled.
//   - Webhook-Timestamp is the time of the attempt in Unix seconds, by the clock of Redis.
//   - Webhook-Signature follows Standard Webhooks: "v1," and the base64 of HMAC-SHA256 over
//     id.timestamp.body, one for each secret, separated by spaces. To change a secret, use the
//     new and the old one for a while. A receiver with its own secrets gets no other signature.
//     A signed job must not have a full stop in its ID, which would make the text ambiguous.
//   - Traceparent names the span of the request, if traces are on and the payload has no such header.
//
// # Answers
//
//	2xx           completed. The body is read for 2 s at most.
//	410           dead: the receiver wants no more
//	413, 422      dead: the body never changes
//	1xx, 3xx      dead: redirects are not followed, so no second host sees the request
//	other codes   another attempt
//	no answer     another attempt
//
// By default a job has 10 attempts (DefaultMaxAttempts), which take a day: the waits between them are 5 s,
// 1 min, 5 min, 15 min, 1 h, 2 h, 4 h, 7 h and 10 h. A job with fewer attempts or with its own backoff uses
// its ordinary backoff instead. If the Retry-After header asks for a longer wait, the job waits that long, up
// to 24 h. A date in Retry-After is compared with the Date header of the same answer. After a failure, the
// job's error contains the status and the first KB of the answer.
//
// A receiver may close an idle connection just when a request arrives. The request is then sent
// again on another connection, within the same attempt. A job with one attempt must never be sent
// twice, so it always gets a new connection.
//
// # Addresses
//
// To prevent server-side request forgery (SSRF), the handler refuses loopback, private, link-local and other
// special addresses, unless Options.Allow lists their network. That includes the metadata services of clouds.
// The address is checked when the socket connects, so a changed DNS answer does not help an attacker.
//
// An IPv6 address that contains an IPv4 address is either checked as that IPv4 address (::ffff:0:0/96 and
// NAT64) or refused (6to4, Teredo). Numbers that some resolvers take for addresses, such as 0x7f000001, are
// refused too. Proxies from the environment are not used, because they would connect without these checks.
//
// # Slow receivers
//
// Options.PerHost limits the concurrent deliveries to one host:port. Each timeout halves the limit for that
// host, and each answer raises it by one, up to PerHost. Deliveries over the limit are snoozed, so they occupy
// no worker and spend no attempt. So a slow receiver soon occupies only one of the node's workers.
//
// # Groups
//
// If you enqueue a job of Kind with the group "host:", the job gets a group that is named after its receiver:
// see Request.HostGroup.
//
// The answer 429, or 503 with Retry-After, holds (pauses) the job's whole group for the time in Retry-After,
// at most 1 h. A 429 without that header holds the group for 5 s. The group of a host is held only if
// Options.Hold names the host, because many customers can share one host.
//
// # Flows
//
// If the job's step declares inputs, the request body is {"body":...,"inputs":[...]}, at most 1 MiB.
//
// If the step declares adds_to, a 2xx answer can add jobs: {"add":[{"step":"resize","payload":17}]}. That
// answer must be empty or JSON, and must arrive within timeout_ms. Otherwise the attempt fails.
//
// If another step lists this step in its inputs, the body of the answer becomes the job's result, whatever
// its type. A body over 64 KiB then makes the job dead.
//
// # Not promised
//
// A receiver may see a job twice, or jobs in another order. Revoked certificates are not noticed.
// HTTP/2 is not used.
package webhook

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/basics/weburl"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/rs/zerolog"
	"golang.org/x/net/http/httpguts"
)

const (
	// idleTimeout is how long an idle connection is kept. It is below the 5 s after which common servers close idle
	// connections, because a request on a connection that is just being closed must be sent again.
	idleTimeout = 4 * time.Second
	// bodyTimeout bounds the wait for an answer's body once its status is known.
	bodyTimeout = 2 * time.Second
	// slowAfter is how long a delivery must have run before its timeout lowers the concurrency limit of its host.
	// So a job with a very short timeout does not make a host count as slow.
	slowAfter = time.Second
)

// Handler delivers webhooks. Register its method Deliver with node.Handle. It is safe for concurrent use, and
// starts nothing until the first delivery. Call Close after the last delivery.
type Handler struct {
	guard         *guard
	transport     *http.Transport
	hosts         *hosts
	signer        signer
	hold          []string
	userAgent     string
	maxRetryAfter time.Duration
	bodyTimeout   time.Duration
	slowAfter     time.Duration
	now           func(*queue.Info) time.Time // by Redis's clock
	log           zerolog.Logger
}

// New returns a Handler with the options o. It opens no connection. The error lists every invalid option.
func New(o Options) (*Handler, error) {
	o.setDefaults()
	keys, err := newSigner(o.Secrets)
	if err := errors.Join(o.check(), err); err != nil {
		return nil, err
	}
	log := logbridge.For(o.Logger)
	if names := netio.ProxyVariables(os.Environ()); len(names) > 0 {
		log.Warn().Strs("variables", names).Msg("webhooks do not go through a proxy: this machine must reach the receivers itself")
	}
	g := &guard{
		allow:   o.allowed(),
		dialer:  net.Dialer{Timeout: o.ConnectTimeout, Resolver: o.Resolver},
		connect: (*net.Dialer).DialContext,
	}
	var http1 http.Protocols
	http1.SetHTTP1(true)
	return &Handler{
		guard: g,
		transport: &http.Transport{
			Proxy:                  nil, // a proxy would connect where the guard cannot see it
			DialContext:            g.dial,
			TLSClientConfig:        &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: o.RootCAs},
			TLSHandshakeTimeout:    o.TLSTimeout,
			ResponseHeaderTimeout:  o.HeaderTimeout,
			MaxResponseHeaderBytes: 64 << 10,
			MaxIdleConns:           256,
			MaxIdleConnsPerHost:    o.PerHost,
			IdleConnTimeout:        idleTimeout,
			DisableCompression:     true, // never unpack an answer, because a small body can unpack to a huge one
			Protocols:              &http1,
		},
		hosts:         newHosts(o.PerHost),
		signer:        keys,
		hold:          slices.Clone(o.Hold),
		userAgent:     "kelpie/" + o.Version,
		maxRetryAfter: o.MaxRetryAfter,
		bodyTimeout:   bodyTimeout,
		slowAfter:     slowAfter,
		now:           (*queue.Info).Now,
		log:           log,
	}, nil
}

// Close closes idle connections.
func (h *Handler) Close() error {
	h.transport.CloseIdleConnections()
	return nil
}

// Deliver makes one attempt to deliver job. If ctx ends first, the error wraps its cause.
// A failed attempt returns:
//   - a plain error, to retry after the backoff
//   - queue.RetryAfter or queue.RetryIn, to retry after a longer wait
//   - queue.Discard, if a retry would not help
//   - queue.Snooze, if nothing was sent: the host is at its limit, or inputs cannot be read now
func (h *Handler) Deliver(ctx context.Context, job *queue.Job[Request]) error {
	return h.attempt(ctx, &job.Info, job.In).outcome(&job.Info)
}

func (h *Handler) attempt(ctx context.Context, job *queue.Info, r Request) verdict {
	p, err := r.plan()
	if err == nil {
		err = h.signer.check(p.url.Hostname(), job.ID)
	}
	if err != nil {
		return verdict{fate: discarded, err: err}
	}
	wait, ok := h.hosts.enter(p.host, time.Now())
	if !ok {
		return verdict{fate: postponed, wait: wait}
	}
	speed := inconclusive
	// The call is deferred, so that a panic also releases the host's slot.
	defer func() { h.hosts.leave(p.host, speed, time.Now()) }()
	if err := p.addInputs(ctx, job, r); err != nil {
		return verdict{fate: decided, err: err}
	}
	begun := time.Now()
	got, err := h.sendTraced(ctx, job, p)
	if err == nil {
		speed = answered
		if d := got.hold(); d > 0 && h.mayHold(job.Group, p.url) {
			job.HoldGroup(d)
		}
		return got.verdict(h.maxRetryAfter)
	}
	v := h.unanswered(ctx, job.ID, p, err)
	// Both the request's timeout and the job's timeout count against the host.
	slow := v.fate == again && isTimeout(err) || errors.Is(v.err, queue.ErrTimeout)
	if slow && time.Since(begun) >= h.slowAfter {
		speed = timedOut
	}
	return v
}

// unanswered returns the verdict for a request that got no response.
func (h *Handler) unanswered(ctx context.Context, id string, p plan, err error) verdict {
	var forbidden *forbiddenError
	switch {
	case ctx.Err() != nil:
		return verdict{fate: interrupted, err: fmt.Errorf("delivery cut short: %w", context.Cause(ctx))}
	case errors.As(err, &forbidden):
		h.log.Warn().Str("job", id).Str("host", p.host).Stringer("address", forbidden.addr).Msg("webhook refused: the address is not allowed")
		return verdict{fate: discarded, err: forbidden} // without the phase, since nothing was sent
	}
	return verdict{fate: again, err: err}
}

// send makes the request and reads its answer. It calls the transport directly, because an http.Client could follow
// a redirect or keep a cookie.
func (h *Handler) send(ctx context.Context, job *queue.Info, p plan) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	ctx, at := watchPhase(ctx, p.url.Hostname())
	req, err := http.NewRequestWithContext(ctx, p.method, p.url.String(), bytes.NewReader(p.body))
	if err != nil {
		return answer{}, fmt.Errorf("request: %w", err)
	}
	h.sign(req, job, p)
	failed := func(err error) error {
		if ctx.Err() != nil {
			return &timeoutError{after: p.timeout, phase: at.get()}
		}
		return &noAnswerError{phase: at.get(), err: err}
	}
	resp, err := h.transportFor(job).RoundTrip(req)
	if err != nil {
		return answer{}, failed(err)
	}
	defer resp.Body.Close()
	got := answer{status: resp.StatusCode, header: resp.Header, at: h.now(job)}
	if got.status == http.StatusSwitchingProtocols {
		return got, nil // the body of a 101 is the bare connection, and no timeout would end a read from it
	}
	if got.status/100 == 2 && needsAnswer(job, resp) {
		if got.bad, err = takeAnswer(job, resp); err != nil {
			return answer{}, failed(err)
		}
		return got, nil
	}
	enough := time.AfterFunc(h.bodyTimeout, cancel)
	defer enough.Stop()
	if got.status/100 == 2 && job.KeepsResult() {
		got.bad = takeResult(job, resp.Header, resp.Body)
	} else {
		got.excerpt = readExcerpt(resp)
	}
	return got, nil
}

// transportFor returns the transport for a job. A job with one attempt must never be sent twice, so it gets a new
// connection. If a reused connection breaks, Go's transport repeats the request, although the receiver may have
// handled it.
func (h *Handler) transportFor(job *queue.Info) *http.Transport {
	if job.MaxAttempts != 1 {
		return h.transport
	}
	single := h.transport.Clone()
	single.DisableKeepAlives = true
	return single
}

// sign sets the headers of a request, and adds the job's ID, the time of this attempt and the signatures.
func (h *Handler) sign(req *http.Request, job *queue.Info, p plan) {
	req.Header = p.header
	if _, chosen := req.Header["User-Agent"]; !chosen {
		req.Header.Set("User-Agent", h.userAgent)
	}
	if _, chosen := req.Header["Idempotency-Key"]; !chosen {
		// A nil value is not sent. It allows the transport to repeat the request if the
		// receiver has just closed an idle connection.
		req.Header["Idempotency-Key"] = nil
	}
	now := h.now(job)
	req.Header.Set(headerID, job.ID)
	req.Header.Set(headerTime, stamp(now))
	if signature := h.signer.sign(p.url.Hostname(), job.ID, now, p.body); signature != "" {
		req.Header.Set(headerSig, signature)
	}
}

// isTimeout reports whether the request timed out, in any phase.
func isTimeout(err error) bool {
	var slow interface{ Timeout() bool }
	return errors.As(err, &slow) && slow.Timeout()
}

// Options configures a Handler. With the zero value, webhooks are not signed, and go only to public addresses.
type Options struct {
	// Allow lists the networks that may receive webhooks although they are not public, such as 10.0.0.0/8. By
	// default only public addresses are allowed.
	Allow []netip.Prefix

	// Secrets lists the keys that sign each request, in the form whsec_<base64>. Each secret adds one
	// signature. Put the newest secret first. By default requests are not signed.
	//
	// A secret with the prefix HOST= applies only to that host. Such a host gets no signature from the secrets
	// without a prefix.
	Secrets []string

	// Hold lists the hosts, without a port, whose answer 429 or 503 holds (pauses) their "host:" group. "*"
	// stands for all hosts. By default no "host:" group is held. A group with any other name is held
	// regardless of this option.
	Hold []string

	// Version is sent in the header User-Agent, as kelpie/<version>. The default is "devel".
	Version string

	// Logger receives the handler's warnings, for example about refused addresses. By default they go to
	// stderr.
	Logger *slog.Logger

	// ConnectTimeout limits the DNS lookup and the TCP connect together. The default is 10 s.
	ConnectTimeout time.Duration

	// TLSTimeout limits the TLS handshake. The default is 10 s.
	TLSTimeout time.Duration

	// HeaderTimeout limits the time between sending the request and receiving the response headers. By default
	// only the job's timeout_ms applies.
	HeaderTimeout time.Duration

	// MaxRetryAfter is the longest wait that a Retry-After header can ask for. The default is 24 h.
	MaxRetryAfter time.Duration

	// PerHost is the maximum number of concurrent deliveries to one host:port. The default is 64.
	PerHost int

	// RootCAs contains the trusted certificate authorities. The default is the system's pool.
	RootCAs *x509.CertPool

	// Resolver looks up the host names of receivers. The default is the system's resolver.
	Resolver *net.Resolver
}

func (o *Options) setDefaults() {
	o.Version = cmp.Or(o.Version, "devel")
	o.ConnectTimeout = cmp.Or(o.ConnectTimeout, 10*time.Second)
	o.TLSTimeout = cmp.Or(o.TLSTimeout, 10*time.Second)
	o.MaxRetryAfter = cmp.Or(o.MaxRetryAfter, 24*time.Hour)
	o.PerHost = cmp.Or(o.PerHost, 64)
}

// check returns an error that lists every invalid option, or nil.
func (o *Options) check() error {
	var faults []error
	rule := func(holds bool, format string, value any) {
		if !holds {
			faults = append(faults, fmt.Errorf("webhook "+format, value))
		}
	}
	rule(o.ConnectTimeout >= 0, "connect timeout %v: must not be negative", o.ConnectTimeout)
	rule(o.TLSTimeout >= 0, "TLS timeout %v: must not be negative", o.TLSTimeout)
	rule(o.HeaderTimeout >= 0, "header timeout %v: must not be negative", o.HeaderTimeout)
	rule(o.MaxRetryAfter >= 0, "longest retry-after %v: must not be negative", o.MaxRetryAfter)
	rule(o.PerHost >= 0, "deliveries per host %d: must be at least 1", o.PerHost)
	for i, network := range o.Allow {
		rule(network.IsValid(), "allowed network %d: is not a network", i+1)
	}
	for _, host := range o.Hold {
		rule(host == "*" || isHost(host), "hold %q: must be * or a host without a port, such as api.shop.example", weburl.Clip(host, 120))
	}
	rule(httpguts.ValidHeaderFieldName("v"+o.Version), "version %q: must fit into a User-Agent header", o.Version)
	return errors.Join(faults...)
}

// allowed returns Options.Allow in the form in which the guard compares addresses. An IPv4 network that is written
// as IPv6 (::ffff:10.0.0.0/104) becomes IPv4 (10.0.0.0/8).
func (o *Options) allowed() []netip.Prefix {
	networks := make([]netip.Prefix, 0, len(o.Allow))
	for _, n := range o.Allow {
		if a := n.Addr(); a.Is4In6() && n.Bits() >= 96 {
			n = netip.PrefixFrom(a.Unmap(), n.Bits()-96)
		}
		networks = append(networks, n.Masked())
	}
	return networks
}
