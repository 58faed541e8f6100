package queue

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

type (
	// Limits are values for the settings of a queue. They count over all nodes. A nil field names
	// no value, and a zero value is none, or for DeadLimit the default.
	//
	// It has:
	//
	//	Active      *int  // jobs that run at a time
	//	Rate        *Rate // of attempts
	//	GroupActive *int  // default limit of active jobs of each group
	//	GroupRate   *Rate // default rate of each group
	//	Capacity    *int  // waiting, delayed and active jobs together
	//	DeadLimit   *int  // dead jobs that the queue keeps; 0 is the default, 100,000
	//	// Retention is how long a completed or cancelled job is kept if it has no retention of its own.
	//	// It applies to the jobs that are enqueued from then on.
	//	Retention *time.Duration
	Limits = store.Limits

	// DeclaredLimit is a setting that an app declares, or whose override has outlived the
	// declaration. QueueInfo.DeclaredLimits returns them.
	//
	// It has:
	//
	//	Setting   string // limit, rate, group_active, group_rate, capacity, dead_limit or retention
	//	App       string // "" if the declaration was removed
	//	Declared  string // what applies without an override
	//	Effective string
	//
	//	func Overridden() bool
	DeclaredLimit = store.DeclaredLimit
)

// CreateQueue creates a queue unless it exists, so that it can get limits or a pause before its
// first job and its first node.
func (c *Client) CreateQueue(ctx context.Context, queue string) error {
	if err := CheckName("queue", queue); err != nil {
		return err
	}
	return store.Wrap("create queue", queue, "", c.restore(ctx, queue))
}

// SetLimits sets the values that l has, all in one step. A value that differs from the one an app
// declares is an override: it stays until ResetLimits. The errors are those of Pause.
func (c *Client) SetLimits(ctx context.Context, queue string, l Limits) error {
	var changes []any
	for _, s := range store.Settings {
		value, err := s.Encode(l)
		if err != nil {
			return err
		}
		if value != "" {
			changes = append(changes, store.SettingSet, s.Name, value, "")
		}
	}
	return c.change(ctx, "limit", queue, &command{script: store.ConfigureScript, args: store.ConfigureArgs(changes)})
}

// ResetLimits ends the overrides of the named settings, or of all, so that the declared values
// apply. The names are those of DeclaredLimit.Setting. A setting that no app has declared stays as
// it is. The errors are those of Pause.
func (c *Client) ResetLimits(ctx context.Context, queue string, settings ...string) error {
	if len(settings) == 0 {
		settings = store.SettingNames()
	}
	var changes []any
	for _, name := range settings {
		if _, err := store.SettingNamed(name); err != nil {
			return err
		}
		changes = append(changes, store.SettingReset, name, "", "")
	}
	return c.change(ctx, "reset limits", queue, &command{script: store.ConfigureScript, args: store.ConfigureArgs(changes)})
}

// LimitCapacity sets how many waiting, delayed and active jobs a queue may hold, up to MaxLimit; 0
// removes the capacity. Jobs that are stored already stay. The errors are those of Pause.
func (c *Client) LimitCapacity(ctx context.Context, queue string, most int) error {
	return c.SetLimits(ctx, queue, Limits{Capacity: &most})
}

// LimitDead sets how many dead jobs a queue keeps, up to MaxLimit; 0 restores the default of
// 100,000. The errors are those of Pause.
func (c *Client) LimitDead(ctx context.Context, queue string, most int) error {
	return c.SetLimits(ctx, queue, Limits{DeadLimit: &most})
}

// SetRetention sets how long a queue keeps the completed and cancelled jobs that have no Retention
// of their own; 0 removes it. Jobs that are stored already keep theirs. The errors are those of Pause.
func (c *Client) SetRetention(ctx context.Context, queue string, d time.Duration) error {
	return c.SetLimits(ctx, queue, Limits{Retention: &d})
}
