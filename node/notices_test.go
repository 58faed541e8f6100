package node

import (
	"bufio"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// It replaces os.Stderr, so it runs alone.
func TestANodeWithoutALoggerSaysThatItRunsAndWhyItWaits(t *testing.T) {
	url := redistest.Dedicated(t).URL()
	read, write, err := os.Pipe()
	testkit.Check(t, err)
	stderr := os.Stderr
	os.Stderr = write
	defer func() { os.Stderr = stderr }()
	defer read.Close()

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	n, slow, release := testkit.Must(New(Config{Redis: url, Gossip: "off"})), queue.Define[int]("slow"), make(chan struct{})
	Handle(n, slow, func(context.Context, *queue.Job[int]) error {
		stop()
		<-release
		return nil
	})
	testkit.Must(slow.Enqueue(ctx, testkit.Must(n.Client()), 1))
	ended := make(chan error, 1)
	go func() {
		ended <- n.Run(ctx)
		write.Close()
	}()
	lines := bufio.NewScanner(read)
	for _, want := range []string{`msg="node runs"`, `msg="node stops; it waits up to 25s for the running jobs"`} {
		for !strings.Contains(lines.Text(), want) && lines.Scan() {
		}
		if !strings.Contains(lines.Text(), want) {
			t.Errorf("stderr lacks %s", want)
		}
	}
	close(release)
	testkit.Check(t, <-ended)
}
