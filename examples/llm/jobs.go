package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Text is one version of a text.
type Text struct {
	ID      string `json:"id"`
	Version int    `json:"version"` // rises with each edit
	Body    string `json:"body"`
}

var (
	embed  = queue.Define[Text]("embed", queue.JobOptions{Queue: "embed", Timeout: time.Minute})
	answer = queue.Define[string]("answer", queue.JobOptions{Queue: "chat", Timeout: 5 * time.Minute, Await: true})
)

type app struct {
	api  API
	db   *sql.DB
	wait time.Duration // how long a text waits for others
}

// newNode adds the queues, limits and handlers of the app to config.
func newNode(config node.Config, a *app) (*node.Node, error) {
	config.App = "llm"
	config.Queues = []node.Queue{{Name: "embed"}, {Name: "chat"}}
	config.Workers = 200
	config.KindMax = map[string]int{"embed": 192} // leaves slots for answers
	config.Limits = map[string]queue.Limits{
		"embed": {GroupActive: new(128), GroupRate: &queue.Rate{Jobs: 3000, Per: time.Minute, Burst: 640}},
		"chat":  {GroupActive: new(4), GroupRate: &queue.Rate{Jobs: 59, Per: time.Minute}},
	}
	n, err := node.New(config)
	if err != nil {
		return nil, err
	}
	node.HandleMany(n, embed, node.Many{Size: 64, Wait: a.wait, Calls: 2}, a.embedTexts)
	node.Handle(n, answer, a.answerQuestion)
	return n, nil
}

func (a *app) embedTexts(ctx context.Context, jobs []*queue.Job[Text]) error {
	byTenant := map[string][]int{} // indexes of jobs
	for i, j := range jobs {
		byTenant[j.Group] = append(byTenant[j.Group], i)
	}
	errs := map[int]error{}
	for tenant, indexes := range byTenant {
		var bodies []string
		for _, i := range indexes {
			bodies = append(bodies, jobs[i].In.Body)
		}
		results, err := a.api.Embed(ctx, tenant, bodies)
		for n, i := range indexes {
			switch {
			case err != nil:
				errs[i] = snoozeIfLimited(jobs[i], err)
			case results[n].Refusal != "":
				errs[i] = queue.Discard(errors.New(results[n].Refusal))
			default:
				errs[i] = a.save(ctx, tenant, jobs[i].In, results[n].Vector)
			}
		}
	}
	return queue.Each(errs)
}

// snoozeIfLimited pauses the job and its tenant after a 429. It passes on any other error.
func snoozeIfLimited[In any](j *queue.Job[In], err error) error {
	if limited, ok := errors.AsType[*RateLimitError](err); ok {
		j.HoldGroup(limited.RetryAfter)
		return queue.Snooze(limited.RetryAfter)
	}
	return err
}

func (a *app) answerQuestion(ctx context.Context, j *queue.Job[string]) error {
	text, err := a.api.Answer(ctx, j.Group, j.In, j.Output())
	if err != nil {
		return snoozeIfLimited(j, err)
	}
	return j.Result(text)
}

// ask writes the answer to w as it arrives. If ctx ends first, it cancels the job.
func ask(ctx context.Context, c *queue.Client, tenant, question string, w io.Writer) error {
	id, err := answer.Enqueue(ctx, c, question, queue.JobOptions{Group: tenant})
	if err != nil {
		return err
	}
	for part, err := range c.Output(ctx, id) {
		if ctx.Err() != nil { // the user has left
			_, err = c.Cancel(context.WithoutCancel(ctx), answer.Queue(), id)
			return err
		}
		if err != nil {
			return err
		}
		if part.Restart {
			fmt.Fprintln(w, "\n[starting again]")
		}
		fmt.Fprint(w, part.Text)
	}
	return nil
}

// edited embeds a text 10 s after its last edit, or at the end of the minute if that is earlier.
func edited(ctx context.Context, c *queue.Client, tenant string, t Text, now time.Time) (id string, err error) {
	latest := now.Truncate(time.Minute).Add(time.Minute)
	return embed.Enqueue(ctx, c, t, queue.JobOptions{
		Group:       tenant,
		Unique:      fmt.Sprintf("%s %s %d", tenant, t.ID, latest.Unix()),
		OnDuplicate: queue.DuplicateReplace,
		Delay:       min(10*time.Second, latest.Sub(now)),
	})
}

// save stores a vector, unless the index already has this version or a newer one.
func (a *app) save(ctx context.Context, tenant string, t Text, vector []float32) error {
	_, err := a.db.ExecContext(ctx, `
		INSERT INTO vectors (tenant, id, version, vector) VALUES (?, ?, ?, ?)
		ON CONFLICT (tenant, id) DO UPDATE SET version = excluded.version, vector = excluded.vector
		WHERE vectors.version < excluded.version`, tenant, t.ID, t.Version, fmt.Sprint(vector))
	return err
}
