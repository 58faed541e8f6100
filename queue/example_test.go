package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// Mail is the input of the kind SendMail.
type Mail struct{ To string }

var SendMail = queue.Define[Mail]("mail.send", queue.JobOptions{Queue: "mail"})

// client stands for the client of your program. The example of New shows how to create it.
var client *queue.Client

func ExampleNew() {
	rdb, err := queue.Connect("redis://localhost:6379")
	if err != nil {
		log.Fatal(err)
	}
	defer rdb.Close()

	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close()

	id, err := SendMail.Enqueue(context.Background(), client, Mail{To: "ann@example.com"})
	fmt.Println(id, err)
}

func ExampleDefine() {
	type Resize struct {
		File  string
		Width int
	}
	// Usually this is a package variable, which both the producer and the handler import.
	resize := queue.Define[Resize]("image.resize", queue.JobOptions{Queue: "images", MaxAttempts: 5})

	// Request shows what Enqueue would send.
	r, err := resize.Request(Resize{File: "cat.png", Width: 200})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(r.Kind, r.Queue, r.MaxAttempts, string(r.Payload))
	// Output: image.resize images 5 {"File":"cat.png","Width":200}
}

func ExampleKind_Enqueue() {
	id, err := SendMail.Enqueue(context.Background(), client, Mail{To: "ann@example.com"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored job", id)
}

// With your own id, it is safe to repeat an enqueue whose outcome is unknown.
func ExampleClient_Enqueue() {
	_, err := client.Enqueue(context.Background(), queue.Request{
		Kind:       "mail.send",
		Payload:    []byte(`{"To":"ann@example.com"}`),
		JobOptions: queue.JobOptions{Queue: "mail", ID: "welcome-42"},
	})
	switch {
	case err == nil, errors.Is(err, queue.ErrExists):
		fmt.Println("the job is stored")
	case errors.Is(err, queue.ErrUnknown):
		fmt.Println("the job may be stored: enqueue it again with the same id")
	default:
		fmt.Println("the job is not stored:", err)
	}
}

// Run a job in an hour.
func ExampleJobOptions_delay() {
	_, err := SendMail.Enqueue(context.Background(), client, Mail{To: "ann@example.com"}, queue.JobOptions{
		Delay: time.Hour,
	})
	if err != nil {
		log.Fatal(err)
	}
}

// Try a job up to five times, with waits of about 1, 2, 4 and 8 minutes between the attempts.
func ExampleJobOptions_retries() {
	_, err := SendMail.Enqueue(context.Background(), client, Mail{To: "ann@example.com"}, queue.JobOptions{
		MaxAttempts: 5,
		Backoff:     queue.Backoff{Growth: queue.Exponential, Base: time.Minute},
		Timeout:     30 * time.Second, // for each attempt
	})
	if err != nil {
		log.Fatal(err)
	}
}

// Store no second job for a recipient while the first job is unfinished.
func ExampleJobOptions_unique() {
	mail := Mail{To: "ann@example.com"}
	id, err := SendMail.Enqueue(context.Background(), client, mail, queue.JobOptions{Unique: mail.To})
	if errors.Is(err, queue.ErrDuplicate) {
		fmt.Println("job", id, "already exists for this recipient")
	} else if err != nil {
		log.Fatal(err)
	}
}

func ExampleAwait() {
	// The handler of this kind ends with: return job.Result(len(strings.Fields(job.In)))
	countWords := queue.Define[string]("words.count", queue.JobOptions{Await: true})

	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	id, err := countWords.Enqueue(ctx, client, "one two three")
	if err != nil {
		log.Print(err)
		return
	}
	words, err := queue.Await[int](ctx, client, id)
	if err != nil { // such as queue.ErrDead, or the end of ctx
		log.Print(err)
		return
	}
	fmt.Println(words, "words")
}

// If the receipt cannot be sent, the retry gets the saved payment id and does not call charge again.
func ExampleOnce() {
	checkout := func(ctx context.Context, job *queue.Job[int]) error {
		payment, err := queue.Once(ctx, job, "charge", func(ctx context.Context) (string, error) {
			// A crash just after the charge repeats this function, so pass an idempotency key.
			return charge(ctx, job.In, job.ID)
		})
		if err != nil {
			return err
		}
		return sendReceipt(ctx, payment)
	}
	_ = checkout // register it with node.Handle
}

// A long job saves a checkpoint after each page, so that a later attempt resumes at the next page.
func ExampleJob_Save() {
	export := func(ctx context.Context, job *queue.Job[int]) error {
		pages, next := job.In, 0
		if _, err := job.Load(ctx, "next", &next); err != nil {
			return err
		}
		for ; next < pages; next++ {
			if err := exportPage(ctx, next); err != nil {
				return err
			}
			if err := job.Save(ctx, "next", next+1); err != nil {
				return err
			}
		}
		return nil
	}
	_ = export // register it with node.Handle
}

// A handler ends the retries of a job that can never succeed.
func ExampleDiscard() {
	send := func(_ context.Context, job *queue.Job[Mail]) error {
		if job.In.To == "" {
			return queue.Discard(errors.New("the mail has no recipient"))
		}
		return nil
	}

	err := send(context.Background(), &queue.Job[Mail]{})
	outcome, _ := queue.OutcomeOf(err)
	fmt.Printf("the job is %s: %v\n", outcome.State(), err)
	// Output: the job is dead: the mail has no recipient
}

// Enqueue a job at 08:00 Berlin time, from Monday to Friday.
func ExampleClient_SetSchedule() {
	err := client.SetSchedule(context.Background(), queue.Schedule{
		Name: "morning-report",
		Cron: "0 8 * * 1-5",
		Zone: "Europe/Berlin",
		Job:  SendMail.Must(Mail{To: "team@example.com"}),
	})
	if err != nil {
		log.Fatal(err)
	}
}

// These functions stand for the code of your application.

func charge(_ context.Context, cents int, idempotencyKey string) (payment string, err error) {
	return fmt.Sprint(idempotencyKey, "-", cents), nil
}

func sendReceipt(context.Context, string) error { return nil }

func exportPage(context.Context, int) error { return nil }
