package jobrun

import (
	"slices"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A chaos run tests Kelpie by injecting faults. Some of its faults change the reply of the exchange script on its way
// to a node: they take claims out of the reply, or put a stale claim into it. Package chaos/internal/overlap does
// that with the functions here, because the layout of the reply is private to this package (see fetch.go).

// ClaimsOf parses a reply of the exchange script to a session, and returns its claims. The caller can
// report their results through c.
func ClaimsOf(c *store.Store, queue, session string, r store.Reply) ([]*Claim, error) {
	if r.Str(replyAgain) != "" {
		c.SetGrouped(queue, true) // so that Unstarted returns the tokens of rates
	}
	reply, err := (&Session{c: c, id: session}).parseReply("exchange", queue, r, len(r.Str(replyVerdicts)))
	if err != nil {
		return nil, err
	}
	return reply.Claims, nil
}

// WithFirstClaims returns the reply with only its first n claims.
func WithFirstClaims(r store.Reply, n int) store.Reply {
	if len(r.List(replyClaims)) <= 2*n {
		return r
	}
	r = slices.Clone(r)
	r[replyClaims] = []any(r.List(replyClaims)[:2*n])
	return r
}

// WithStaleClaim returns a copy of r whose only claim is the first claim of from, with a lower fence.
// Redis does not know that attempt, and treats it as stale.
func WithStaleClaim(r, from store.Reply) store.Reply {
	r = slices.Clone(r)
	for len(r) <= replyTries {
		r = append(r, "")
	}
	r[replyClaims] = []any(from.List(replyClaims)[:2])
	r[replyFence] = strconv.FormatInt(from.Int(replyFence)-1, 10)
	r[replyTries] = []any(from.List(replyTries))
	return r
}

// MayExpire reports whether the job of a claim has an expiry.
func MayExpire(c *Claim) bool { return c.header.Expires > 0 }
