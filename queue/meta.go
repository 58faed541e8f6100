package queue

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Meta is the metadata of a job: a few short pairs of text, such as a request id or a tenant.
// Handlers and middleware read it, and operators search it. The zero value has no pairs. Get and
// Map read it, and With returns a changed copy.
//
// A job can have 16 pairs with 512 bytes in all. A key is 1 to 64 of A-Z a-z 0-9 . _ - and a
// value is UTF-8 of at most 256 bytes, without NUL.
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
type Meta = store.Meta

// MetaOf returns metadata with these pairs. The enqueue checks the limits.
func MetaOf(pairs map[string]string) Meta { return store.MetaOf(pairs) }

// EnqueueHook returns metadata for a job that is about to be enqueued, or nil. ctx is that of
// the enqueue. Pairs that the job has already are kept. A pair that breaks a limit is left out, with
// a warning in the default logger of package slog. The hook must be safe for concurrent use.
type EnqueueHook func(ctx context.Context, r Request) map[string]string

// OnEnqueue adds a hook. It runs for each job that this client enqueues from now on, and once for
// each step of a flow that it starts. It does not run for schedules, or for rows that the client
// relays: outbox.Table has its own OnEnqueue.
func (c *Client) OnEnqueue(hook EnqueueHook) {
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

// RunHooks adds the metadata of the hooks to a request. It is for Kelpie's own packages and may
// change with any release.
func (c *Client) RunHooks(ctx context.Context, r *Request) {
	if hooks := c.hooks.Load(); hooks != nil {
		for _, hook := range *hooks {
			r.Meta = store.WithHookMeta(r.Meta, hook(ctx, *r))
		}
	}
}

// prepare makes a request of the caller ready to be sent.
func (c *Client) prepare(ctx context.Context, r *Request) error {
	c.RunHooks(ctx, r)
	return r.prepare(c.opts.MaxPayload)
}
