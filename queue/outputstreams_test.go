package queue

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// followsStreams lets jobs write 40 words a second, while the client c follows them. It returns the delay
// of 99 % of the words.
func followsStreams(t *testing.T, c, all *Client, jobs, words int) time.Duration {
	t.Helper()
	for range jobs {
		testkit.Must(all.Enqueue(t.Context(), Request{Kind: "k", JobOptions: JobOptions{Queue: "words", Await: true}}))
	}
	session := testkit.Must(jobrun.NewSession(all.store, fmt.Sprint("n-", jobs)))
	claims := testkit.Must(session.Fetch(t.Context(), "words", jobrun.Fetch{Want: jobs})).Claims
	results, delays := make([]*jobrun.Result, jobs), make([][]time.Duration, jobs)
	var writers, followers sync.WaitGroup
	for i, claim := range claims {
		followers.Go(func() { delays[i] = delaysOfWords(t, c, claim.ID) })
		writers.Go(func() {
			results[i] = run(claim, func(_ context.Context, c *jobrun.Claim) error {
				for range words {
					fmt.Fprint(c.Output(), time.Now().UnixMicro(), " ")
					time.Sleep(25 * time.Millisecond)
				}
				return nil
			})
		})
	}
	writers.Wait()
	testkit.Must(session.Fetch(t.Context(), "words", jobrun.Fetch{Settle: results}))
	followers.Wait()
	sorted := slices.Sorted(slices.Values(slices.Concat(delays...)))
	if len(sorted) != jobs*words {
		t.Fatalf("%d of %d words have arrived", len(sorted), jobs*words)
	}
	p99 := sorted[len(sorted)*99/100]
	t.Logf("%d streams: median %v, p99 %v", jobs, sorted[len(sorted)/2], p99)
	return p99
}

func delaysOfWords(t *testing.T, c *Client, id string) (delays []time.Duration) {
	for part, err := range c.Output(t.Context(), id) {
		if err != nil {
			t.Error(err)
		}
		for word := range strings.FieldsSeq(part.Text) {
			delays = append(delays, time.Since(time.UnixMicro(jobdata.ParseInt(word))))
		}
	}
	return delays
}
