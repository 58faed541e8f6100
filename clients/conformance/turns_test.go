package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// row is the payload of the kind "rows".
type row struct {
	N  int    `json:"n"`
	Do string `json:"do,omitempty"`
}

// rowService takes the rows of a call, and refuses a call beyond its limit.
type rowService struct {
	url   string
	limit int

	mu               sync.Mutex
	running, refused int
	seen, stored     []int // in the order of their arrival
}

func newRowService(s *site, limit int) *rowService {
	service := &rowService{limit: limit}
	server := httptest.NewServer(service)
	s.Cleanup(server.Close)
	service.url = server.URL
	return service
}

func (v *rowService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var rows []row
	if json.NewDecoder(r.Body).Decode(&rows) != nil || !v.enter() {
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	time.Sleep(100 * time.Millisecond) // the work of the service
	v.mu.Lock()
	defer v.mu.Unlock()
	v.running--
	fails := slices.ContainsFunc(rows, func(r row) bool {
		isFirstFailure := r.Do == "fail-once" && !slices.Contains(v.seen, r.N)
		return r.Do == "fail" || isFirstFailure
	})
	for _, r := range rows {
		v.seen = append(v.seen, r.N)
		if !fails {
			v.stored = append(v.stored, r.N)
		}
	}
	if fails {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

func (v *rowService) enter() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.running >= v.limit {
		v.refused++
		return false
	}
	v.running++
	return true
}

// The worker of the kind "rows" has these settings in each language.
const rowSlots, rowSize, rowWait = 100, 50, 200 * time.Millisecond

// rowWorker starts one, and returns the function that stops it in an orderly way.
func (s *site) rowWorker(service *rowService, calls int) (stop func()) {
	if s.language.name != "go" {
		w := s.worker(object{"service": service.url, "calls": calls, "concurrency": rowSlots, "stuck_ms": s.shortStuck().Milliseconds()})
		return func() {
			w.signal(syscall.SIGTERM)
			w.wantExit(0)
		}
	}
	n := testkit.Must(node.New(node.Config{
		Name: newName("go"), Redis: s.cluster.redis.URL(), Gossip: "off", Queues: []node.Queue{{Name: s.queue}}, Workers: rowSlots, DrainTimeout: 5 * time.Second,
	}))
	node.HandleMany(n, queue.Define[row]("rows"), node.Many{Size: rowSize, Wait: rowWait, Calls: calls}, func(_ context.Context, jobs []*queue.Job[row]) (err error) {
		var rows []row
		for _, j := range jobs {
			rows, err = append(rows, j.In), errors.Join(err, j.Result(2*j.In.N))
			if j.In.Do == "hang" {
				<-s.Context().Done()
			}
		}
		answer, postErr := http.Post(service.url, "application/json", strings.NewReader(encode(rows)))
		if postErr != nil {
			return postErr
		}
		if answer.StatusCode != http.StatusOK {
			err = errors.New(answer.Status)
		}
		return errors.Join(err, answer.Body.Close())
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		s.check(<-ended)
	})
	s.Cleanup(stop)
	return stop
}

// eachWithGo also runs a test with a Go node. That node needs a Redis of its own, since it may become the sweeper.
func eachWithGo(t *testing.T, test func(*site)) {
	testkit.Slow(t)
	eachOf(t, language.hasLoop, test)
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		test(newSite(t, ownCluster(t), language{name: "go"}))
	})
}

var quickRetries = queue.Backoff{Growth: queue.Constant, Base: 100 * time.Millisecond}

func TestRow48OnlyBadJobsDieAtAServiceWithALimit(t *testing.T) {
	const calls = 2
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			eachWithGo(t, func(s *site) {
				deeds := append(make([]string, 150), "fail", "fail", "hang", "hang")
				rand.New(rand.NewPCG(seed, 48)).Shuffle(len(deeds), func(i, j int) { deeds[i], deeds[j] = deeds[j], deeds[i] })
				var requests []queue.Request
				for n, do := range deeds {
					requests = append(requests, s.request("rows", object{"n": n, "do": do}, queue.JobOptions{Timeout: 5 * time.Second, Backoff: quickRetries}))
				}
				ids, service := s.store(requests), newRowService(s, calls+rowSlots/rowSize) // the formula of the guide
				s.rowWorker(service, calls)
				for n, id := range ids {
					if deeds[n] == "" {
						s.wantResult(id, 2*n)
					} else {
						s.wantDead(id, 3)
					}
				}
			})
		})
	}
}

func TestRow48TurnsKeepOrderAndRateAndSurviveAStop(t *testing.T) {
	eachWithGo(t, func(s *site) {
		const groups, each, perSecond, burst = 30, 2, 40, 30
		var requests []queue.Request
		for n := range groups * each {
			options := queue.JobOptions{MaxAttempts: 2, Backoff: quickRetries, Group: fmt.Sprint("g", n%groups), Order: queue.OrderStrict}
			requests = append(requests, s.request("rows", object{"n": n, "do": "fail-once"}, options))
		}
		ids, service := s.store(requests), newRowService(s, rowSlots)
		s.check(s.cluster.client.SetLimits(s.Context(), s.queue, queue.Limits{Rate: &queue.Rate{Jobs: perSecond, Per: time.Second, Burst: burst}}))
		began := time.Now()
		stop := s.rowWorker(service, 1)
		s.eventually("a record says that its job waits for a turn", func() bool {
			return slices.ContainsFunc(ids, func(id string) bool {
				r := s.job(id)
				return r.SnoozedForTurn && testkit.Must(stuck.Why(s.Context(), s.cluster.client, r)).Word == "turn"
			})
		})
		stop()
		service.mu.Lock()
		if allowed := burst + int(perSecond*time.Since(began).Seconds()); len(service.seen) > allowed {
			s.Errorf("%d jobs have started, and the rate allows %d", len(service.seen), allowed)
		}
		service.mu.Unlock()

		s.rowWorker(service, 8)
		for n, id := range ids {
			if r := s.wantResult(id, 2*n); r.ErrorCount != 1 {
				s.Errorf("job %d has %d errors", n, r.ErrorCount)
			}
		}
		service.mu.Lock()
		defer service.mu.Unlock()
		for n := range groups {
			if slices.Index(service.seen, n+groups) < slices.Index(service.seen, n) || len(service.stored) != len(ids) {
				s.Fatalf("the service has seen %v, and stored %v", service.seen, service.stored)
			}
			if slices.Index(service.stored, n+groups) < slices.Index(service.stored, n) {
				s.Errorf("job %d has overtaken job %d", n+groups, n)
			}
		}
	})
}

func TestRow48AJobStartsBeforeItsExpiry(t *testing.T) {
	testkit.Slow(t)
	eachOf(t, language.hasLoop, func(s *site) {
		s.worker(object{"service": newRowService(s, 1).url, "concurrency": rowSlots, "wait_ms": time.Minute.Milliseconds()})
		s.wantWorking()
		const expires = 8 * time.Second
		r := s.wantResult(s.enqueue("rows", object{"n": 4}, queue.JobOptions{Expires: expires, Timeout: time.Hour}), 8)
		if took := r.FinishedAt.Sub(r.EnqueuedAt); took > expires {
			s.Errorf("the job has waited for its call for %v", took)
		}
	})
}
