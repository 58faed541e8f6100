package flow_test

import (
	"context"
	"fmt"
	"log"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

type Album struct{ Files []string }

var (
	scan    = queue.Define[Album]("album.scan")
	resize  = queue.Define[string]("image.resize", queue.JobOptions{Queue: "images"})
	publish = queue.Define[Album]("album.publish")
	mail    = queue.Define[string]("mail.send")
)

func startAlbum(ctx context.Context, c *queue.Client, album Album) (string, error) {
	return flow.Start(ctx, c, flow.Flow{ID: "album-17", Steps: []flow.Step{
		flow.Job("scan", scan, album).AddsTo("resize"),
		flow.Batch("resize", resize, nil).After("scan"),
		flow.Job("publish", publish, album).Inputs("resize"),
		flow.Job("alarm", mail, "ops@example.org").After("publish").When(flow.Failed),
	}})
}

func scanAlbum(_ context.Context, j *queue.Job[Album]) error {
	for _, file := range j.In.Files {
		if err := flow.Add(j, "resize", file); err != nil {
			return err
		}
	}
	return nil
}

func resizeImage(_ context.Context, j *queue.Job[string]) error {
	return j.Result("small/" + j.In)
}

func publishAlbum(ctx context.Context, j *queue.Job[Album]) error {
	for image, err := range flow.Results[string](ctx, j, "resize") {
		if err != nil {
			return err
		}
		j.Log("published " + image.Result)
	}
	return nil
}

// Start a flow, and wait for its end. Nodes run its jobs.
func Example() {
	rdb, err := queue.Open("redis://127.0.0.1:6379")
	if err != nil {
		log.Fatal(err)
	}
	c, err := queue.New(rdb, queue.Options{})
	if err != nil {
		log.Fatal(err)
	}
	id, err := startAlbum(context.Background(), c, Album{[]string{"cat.jpg", "dog.jpg"}})
	if err != nil {
		log.Fatal(err)
	}
	f, err := flow.Wait(context.Background(), c, id)
	fmt.Println(f.State, err)
}

// Build a flow of three steps: a batch, a step that reads the results of the batch, and a step that runs only
// after a failure. The example uses the in-memory Redis of package queuetest. In production, pass your own
// *queue.Client to Start, and your nodes run the handlers.
func ExampleStart() {
	t := new(exampleT) // in a test of yours, t is the *testing.T
	defer t.cleanUp()
	ctx, s := context.Background(), queuetest.New(t)

	square, sum, alarm := queue.Define[int]("square"), queue.Define[string]("sum"), queue.Define[string]("alarm")
	id, err := flow.Start(ctx, s.Client(), flow.Flow{Steps: []flow.Step{
		flow.Batch("squares", square, []int{1, 2, 3}),
		flow.Job("total", sum, "the sum is").Inputs("squares"),
		flow.Job("alarm", alarm, "ops@example.org").After("total").When(flow.Failed),
	}})
	if err != nil {
		log.Fatal(err)
	}

	queuetest.Drain(t, s,
		queuetest.On(square, func(_ context.Context, j *queue.Job[int]) error { return j.Result(j.In * j.In) }),
		queuetest.On(sum, func(ctx context.Context, j *queue.Job[string]) error {
			total := 0
			for input, err := range flow.Results[int](ctx, j, "squares") {
				if err != nil {
					return err
				}
				total += input.Result
			}
			fmt.Println(j.In, total)
			return nil
		}))

	f, err := flow.Get(ctx, s.Client(), id)
	if err != nil {
		log.Fatal(err)
	}
	for _, step := range f.Steps {
		fmt.Println(step.Name, step.State)
	}
	// Output:
	// the sum is 14
	// squares completed
	// total completed
	// alarm skipped
}

// exampleT stands in for the *testing.T that package queuetest needs, because an example gets none.
type exampleT struct {
	testing.TB
	cleanups []func()
}

func (*exampleT) Helper()                           {}
func (*exampleT) Context() context.Context          { return context.Background() }
func (*exampleT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (t *exampleT) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }

func (t *exampleT) cleanUp() {
	for _, f := range t.cleanups {
		f()
	}
}

func TestTheAlbumIsPublished(t *testing.T) {
	s := queuetest.New(t)
	if _, err := startAlbum(t.Context(), s.Client(), Album{[]string{"cat.jpg", "dog.jpg"}}); err != nil {
		t.Fatal(err)
	}
	ran := queuetest.Drain(t, s, queuetest.On(scan, scanAlbum), queuetest.On(resize, resizeImage), queuetest.On(publish, publishAlbum))
	if len(ran) != 4 || ran[3].Log[1] != "published small/dog.jpg" {
		t.Errorf("these jobs ran: %v", ran)
	}
}
