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
