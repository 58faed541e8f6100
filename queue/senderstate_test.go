package queue

import (
	"context"
	"reflect"
	"sync"

	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// The tests of the scripts must sometimes steer a client's sender, for example to keep a job off the short path.
// They reach its private fields by reflection, so that package sender exports nothing only for tests.

// field returns the address of a field in the struct that owner points to. It panics if the name or the type is wrong.
func field[T any](owner any, name string) *T {
	f := reflect.ValueOf(owner).Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface().(*T)
}

// senderID returns the address of the id under which Redis notes the commands of a client.
func senderID(c *Client) *string { return field[string](c.sender, "id") }

// senderOf returns the sender of one queue.
func senderOf(c *Client, queue string) any {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_, _ = c.sender.Do(ended, queue, sender.Command{}) // creates the sender, and sends nothing
	l, _ := field[sync.Map](c.sender, "senders").Load(queue)
	return l
}

// allowPush decides whether the next single job goes to push.lua or to enqueue.lua.
func allowPush(c *Client, queue string, allow bool) {
	*field[bool](senderOf(c, queue), "keysChecked") = allow
}

// awaitIdleSenders waits until the client has no command left to send.
func awaitIdleSenders(c *Client) { field[sync.WaitGroup](c.sender, "running").Wait() }

// awaitQueuedCommands waits until n commands wait behind the batch that is in flight.
func awaitQueuedCommands(c *Client, queue string, n int) {
	l := senderOf(c, queue)
	mu, waiting := field[sync.Mutex](l, "mu"), reflect.ValueOf(l).Elem().FieldByName("waiting")
	for queued := 0; queued < n; {
		mu.Lock()
		queued = waiting.Len()
		mu.Unlock()
	}
}
