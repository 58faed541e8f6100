package queue

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A job often needs context that is not part of its input, such as the id of the web request that enqueued it. Such
// values go into the job's metadata. A program can set them with each enqueue, or register a hook once, which then
// adds them to the jobs that the client enqueues.

// Meta is the metadata of a job: a few short key-value pairs of strings, such as a request id or a tenant.
// Handlers and middleware can read it, and operators can search for it. The zero value contains no pairs. A
// Meta is immutable: Get and Map read it, and With returns a changed copy.
//
// A job can have up to 16 pairs, with 512 bytes in total. A key consists of 1 to 64 of the characters A-Z a-z
// 0-9 . _ - and a value is UTF-8 text of at most 256 bytes, without NUL.
//
// It has:
//
//	func With(key, value string) Meta
//	func Get(key string) string
//	func Map() map[string]string
//	func IsZero() bool
//	func String() string
//	func MarshalJSON() ([]byte, error)
//	func UnmarshalJSON(text []byte) error
//	func GobEncode() ([]byte, error)
//	func GobDecode(text []byte) error
type Meta = jobdata.Meta

// MetaOf returns metadata that contains the given pairs. It does not check the limits of Meta: enqueuing the
// job does that.
func MetaOf(pairs map[string]string) Meta { return jobdata.MetaOf(pairs) }

// EnqueueHook returns metadata to add to a job that is about to be enqueued, or nil to add none. ctx is the
// context of the enqueue call, so a hook can copy a request id from it, for example.
//
// If the job already has a key, the job's value is kept. A pair that exceeds a limit of Meta is left out, and a
// warning is written to the default logger of package slog. The hook must be safe for concurrent use.
type EnqueueHook func(ctx context.Context, r Request) map[string]string

// OnEnqueue registers a hook that adds metadata to jobs. The hook runs for each job that this client enqueues
// from now on, and once for each step of a flow that the client starts. Hooks run in the order in which they
// were registered.
//
// The hook does not run for the jobs of schedules, or for outbox rows that the client relays. For outbox rows,
// use the OnEnqueue of outbox.Table.
func (c *Client) OnEnqueue(hook EnqueueHook) {
	// Enqueues read the list of hooks without a lock. So replace the list with a longer copy, and try again if
	// another call has replaced it meanwhile.
	for hook != nil {
		old := c.hooks.Load()
		hooks := []EnqueueHook{hook}
		if old != nil {
			hooks = slices.Concat(*old, hooks)
		}
		if c.hooks.CompareAndSwap(old, &hooks) {
			return
		}
	}
}

// runHooks calls the hooks that OnEnqueue has registered, and adds their metadata to r.
func (c *Client) runHooks(ctx context.Context, r *Request) {
	if hooks := c.hooks.Load(); hooks != nil {
		for _, hook := range *hooks {
			r.Meta = store.WithHookMeta(r.Meta, hook(ctx, *r))
		}
	}
}

// prepare runs the enqueue hooks on a request, validates the request, and makes it ready to be sent.
func (c *Client) prepare(ctx context.Context, r *Request) error {
	c.runHooks(ctx, r)
	return r.prepare(c.opts.MaxPayload)
}
