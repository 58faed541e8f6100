package queue

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The settings of a queue, such as its rate limit and its capacity, are stored in Redis, so they apply to all nodes
// together. A setting has two sources. An app can declare it in the configuration of its nodes, and an operator can
// override it with SetLimits, for example to slow a queue down during an incident. The override applies until
// ResetLimits removes it.

type (
	// Limits contains new values for the settings of a queue: see Client.SetLimits. Each limit applies to all
	// nodes together. A nil field leaves its setting unchanged. A pointer to the zero value removes the
	// setting.
	//
	// It has:
	//
	//	Active      *int  // how many jobs of the queue may run at once
	//	Rate        *Rate // how fast the queue's attempts may start
	//	GroupActive *int  // the default for how many jobs of each group may run at once
	//	GroupRate   *Rate // the default rate limit of each group
	//	Capacity    *int  // how many waiting, delayed and active jobs the queue may contain in total
	//	DeadLimit   *int  // how many dead jobs the queue keeps; 0 means all
	//	// Retention is how long the queue keeps a completed or cancelled job that sets no retention of its own. A new
	//	// value applies only to jobs that are enqueued afterwards. 0 means that the queue has no default retention.
	//	Retention *time.Duration
	Limits = store.Limits

	// DeclaredLimit describes a queue setting that an app declares in the configuration of its nodes. An app is
	// the program that the nodes run. Client.SetLimits can override the declared value, and an override is
	// still listed after the app has removed its declaration. QueueInfo.DeclaredLimits returns the list.
	//
	// It has:
	//
	//	Setting   string // the name: limit, rate, group_active, group_rate, capacity, dead_limit or retention
	//	App       string // the app that declares the setting, or "" if the declaration was removed
	//	Declared  string // the value that would apply without an override
	//	Effective string // the value that applies now
	//
	//	func Overridden() bool
	DeclaredLimit = store.DeclaredLimit
)

// CreateQueue creates an empty queue, and does nothing if the queue exists. The first enqueue also creates a
// queue, so you need CreateQueue only to set limits or to pause a queue before it has a job or a node.
func (c *Client) CreateQueue(ctx context.Context, queue string) error {
	if err := jobdata.CheckName("queue", queue); err != nil {
		return err
	}
	return store.Wrap("create queue", queue, "", c.sender.Restore(ctx, queue))
}

// SetLimits atomically changes the settings of a queue for which l contains a non-nil field. If the nodes
// declare another value for a setting in their configuration, the new value overrides the declared value until
// you call ResetLimits. For example, this call lets the queue mail start 10 jobs a second and contain 100,000:
//
//	c.SetLimits(ctx, "mail", queue.Limits{Rate: &queue.Rate{Jobs: 10}, Capacity: new(100_000)})
//
// An enqueue into a queue that is at its capacity fails with ErrQueueFull. Jobs that are already stored stay, even
// if they exceed a new capacity.
//
// It returns ErrBadInput if a value is out of range, and ErrNoQueue if the queue does not exist. After
// ErrUnknown the change may or may not have been applied, and the call is safe to repeat.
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
	return c.queues.Configure(ctx, "limit", queue, store.ConfigureArgs(changes))
}

// ResetLimits removes the overrides that SetLimits has made, so that the values that the nodes declare in their
// configuration apply again. Without names it resets all settings. DeclaredLimit.Setting lists the valid names.
// A setting that no app has declared keeps its value.
//
// It returns the same errors as Pause.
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
	return c.queues.Configure(ctx, "reset limits", queue, store.ConfigureArgs(changes))
}

// SetRetention sets how long a queue keeps the completed and cancelled jobs that set no JobOptions.Retention.
// It applies only to jobs that are enqueued after the call. 0 removes the queue's retention, which is the
// default.
//
// It returns the same errors as SetLimits.
func (c *Client) SetRetention(ctx context.Context, queue string, d time.Duration) error {
	return c.SetLimits(ctx, queue, Limits{Retention: &d})
}
