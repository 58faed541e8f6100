package notifier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/rules/outage"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// An ordinary notification is a job, so it needs both Redis and a running node, and cannot report that one of them
// is gone. This file words the alerts for these two outages, and the all-clears that say that they have ended. They
// go to the URL by a direct HTTP POST. Only the all-clear of Redis is a job, because Redis is back by then.
//
// The nodes report an outage of Redis, and the keepers of the three machines report that no node runs. Package
// outage lets these processes take turns, so that normally only one sends each message, and repeats an attempt that
// has failed.

// These are the problem keys of the two outages. No problem of the overview uses them.
const (
	keyNoRedis = "no-redis"
	keyNoNode  = "no-node"
)

// directTimeout limits a direct HTTP request, which is made without a job. It is short, because while one process
// tries to post an alert, the others wait for the result before they try.
const directTimeout = 15 * time.Second

// PostNoRedis posts to the URL t that a node has not reached Redis since r.Since. peers is the number of other
// nodes that it hears by gossip, none of which reaches Redis either.
func (t Target) PostNoRedis(ctx context.Context, namespace, node string, peers int, r outage.Report) error {
	p := overview.Problem{
		Key: keyNoRedis, Title: fmt.Sprintf("Redis has been unreachable for %s, so no job starts.", length(r)),
		Detail: fmt.Sprintf("None of the %d nodes that %s knows of can use it.", peers+1, node),
		Advice: `check Redis and the network; "kelpie doctor" on the host of ` + node + ` says what fails`,
	}
	if peers == 0 {
		p.Title = fmt.Sprintf("Node %s has not reached Redis for %s.", node, length(r))
		p.Detail = "It starts no job, and hears no other node."
	}
	return t.postNow(ctx, outageMessage(namespace, p, r))
}

// EnqueueRedisIsBack enqueues the all-clear of an outage of Redis, as a job of the given kind. Nodes that do not
// hear each other all call it at about the same time, so the job is unique for a minute. That does not suppress the
// all-clear of the next outage, because an outage is reported only if it lasts for a minute.
//
// c must be used only for notifications, because EnqueueRedisIsBack makes c store jobs even on a full Redis.
func EnqueueRedisIsBack(ctx context.Context, c *queue.Client, kind string, r outage.Report) error {
	p := overview.Problem{Key: keyNoRedis, Title: fmt.Sprintf("Redis was unreachable for %s.", length(r))}
	job := queue.Request{Kind: kind, JobOptions: jobOptions}
	job.Unique, job.UniqueFor, job.UniqueWhile = keyNoRedis, time.Minute, queue.Waiting
	job.Payload, _ = json.Marshal(outageMessage(store.Of(c).Prefix(), p, r)) // plain fields: cannot fail
	store.Of(c).ForceEnqueues()
	queuecontrol.Private.IgnoreCapacity(&job)
	_, err := c.Enqueue(ctx, job)
	if errors.Is(err, queue.ErrDuplicate) {
		return nil
	}
	return err
}

// PostNoNode posts a keeper's message to url: that no node runs on three machines, or that nodes run again.
func PostNoNode(ctx context.Context, url, namespace string, r outage.Report, hasMaster bool) error {
	p := overview.Problem{Key: keyNoNode, Title: fmt.Sprintf("No node ran on the three machines for %s.", length(r))}
	if r.Until.IsZero() {
		p.Title = fmt.Sprintf("No node has run on the three machines for %s.", length(r))
		p.Detail = "Until a node runs, no other problem is reported."
		p.Advice = `"kelpie machines" shows their state, and "journalctl -u kelpie" on a machine says why its node does not run`
		if !hasMaster {
			p.Detail = "Redis has no master either. " + p.Detail
		}
	}
	return Target(url).postNow(ctx, outageMessage(namespace, p, r))
}

// outageMessage words the alert or the all-clear of an outage. The id follows from the start of the outage, so
// that a message has the same id if a second process repeats it.
func outageMessage(namespace string, p overview.Problem, r outage.Report) message {
	p.Rule = overview.Rule(p.Key)
	m := messageOf(reported{Problem: p, Since: r.Since.UTC(), Ended: r.Until.UTC().Truncate(time.Second)}, namespace)
	m.ID = uuid.NewSHA1(uuid.Nil, fmt.Appendf(nil, "%s %s %s %d", namespace, p.Key, m.Event, r.Since.Unix())).String()
	return m
}

func (t Target) postNow(ctx context.Context, m message) error {
	ctx, cancel := context.WithTimeout(ctx, directTimeout)
	defer cancel()
	payload, _ := json.Marshal(m) // plain fields: cannot fail
	return t.post(ctx, m.ID, payload)
}

// length returns how long an outage has lasted, such as "3m5s".
func length(r outage.Report) string {
	end := r.Until
	if end.IsZero() {
		end = time.Now()
	}
	text := max(end.Sub(r.Since), 0).Round(time.Second).String()
	return strings.Replace(text, "m0s", "m", 1)
}
