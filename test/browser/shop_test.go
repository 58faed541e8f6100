package browser

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	prefix    = "shop-eu"
	hangingID = "report-shop-118"
	hostileID = `"><img/src=x/onerror=window.hacked=1>?#%2F`
	hostile   = "</pre><script>window.hacked=1</script><img src=x onerror=window.hacked=1> \u202egnp.exe \x1b[31m \xff\xfe"
)

var acme = queue.MetaOf(map[string]string{"tenant": "acme"})

// shop is the cluster of a web shop on a bad morning. The mail server was down, reports fall
// behind and one of them hangs, and imports are paused.
type shop struct {
	place
	jobs   *queue.Client
	store  *store.Store
	redis  string
	url    string            // of the server with the dashboard
	api    string            // of a node, with the base path
	tokens map[string]string // ada has all rights, guest may read, and postman may read the queue mail

	tokenFile string
}

// newShop returns a shop without jobs and nodes.
func newShop(t *testing.T, p place, redisURL string) *shop {
	s := &shop{place: p, redis: redisURL, tokens: map[string]string{}, tokenFile: filepath.Join(t.TempDir(), "tokens")}
	rdb := must(queue.Open(redisURL))
	s.jobs = must(queue.New(rdb, queue.Options{Prefix: prefix}))
	s.store = store.Of(s.jobs)
	t.Cleanup(func() { _, _ = s.jobs.Close(), rdb.Close() })
	var lines []byte
	for _, c := range []access.Caller{
		{Name: "ada", Roles: access.Roles, Queues: []string{"*"}},
		{Name: "guest", Roles: []access.Role{access.Read}, Queues: []string{"*"}},
		{Name: "postman", Roles: []access.Role{access.Read}, Queues: []string{"mail"}},
	} {
		secret, line := access.NewToken(c)
		s.tokens[c.Name], lines = secret, fmt.Appendln(lines, line)
	}
	check(t, os.WriteFile(s.tokenFile, lines, 0o600))
	return s
}

// openShop fills a new Redis and starts nodes. With withCrash, one more node has been killed.
func openShop(t *testing.T, p place, withCrash bool) *shop {
	server := redistest.Dedicated(t, redistest.WithAOF("everysec"))
	s := newShop(t, p, server.URL())
	tokenFile := s.tokenFile
	if p.past != nil {
		p.past(t, s)
	}
	s.addHistory(t)
	s.addFailures(t)
	s.addSchedules(t)
	s.url = s.startNode(t, "vm1", tokenFile, "mail", "webhooks", "invoices", "imports")
	s.startNode(t, "vm2", tokenFile, "mail", "thumbnails", "uploads")
	if withCrash {
		s.crash(t)
	}
	s.startNode(t, "vm3", tokenFile, "reports")
	s.startNode(t, "vm5", tokenFile, "reports", "thumbnails")
	s.addWork(t)
	if s.api = s.url + s.apiBase(); p.mounted {
		s.url = s.startApplication(t)
	}
	return s
}

func newNode(redis, name, tokenFile, base string, queues ...string) *node.Node {
	cfg := node.Config{
		Redis: redis, Prefix: prefix, Name: name, Version: "1.3.0", Workers: 8, Gossip: "127.0.0.1:0", Preset: "wan",
		HTTP: "127.0.0.1:0", HTTPTokens: tokenFile, HTTPBasePath: base,
		Lease: time.Minute, DrainTimeout: 50 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	}
	for _, q := range queues {
		cfg.Queues = append(cfg.Queues, node.Queue{Name: q})
	}
	n := must(node.New(cfg))
	type job = *queue.Job[[]byte]
	for _, kind := range []string{"mail.send", "shop.notify", "invoice.pdf", "import.csv", "thumb"} {
		node.Handle(n, queue.Define[[]byte](kind), func(_ context.Context, j job) error {
			return j.Result(map[string]any{"file": j.ID, "bytes": 48213, "cached": false})
		})
	}
	for _, kind := range []string{"report.build", "mail.digest"} {
		node.Handle(n, queue.Define[[]byte](kind), func(ctx context.Context, j job) error {
			j.Log("loaded 48,113 orders")
			j.Log("waiting for the chart of page 124")
			if j.ID == hangingID {
				j.Progress(0.62, "page 124 of 200")
			}
			<-ctx.Done()
			return ctx.Err()
		})
	}
	type letter struct {
		To string `json:"to"`
	}
	node.Handle(n, queue.Define[letter]("mail.welcome"), func(context.Context, *queue.Job[letter]) error { return nil })
	node.Handle(n, queue.Define[[]byte]("upload.scan"), func(_ context.Context, j job) error {
		j.Log(hostile)
		return queue.Discard(errors.New(hostile + strings.Repeat("W", 500)))
	})
	return n
}

func (s *shop) startNode(t *testing.T, name, tokenFile string, queues ...string) (url string) {
	n, ended := newNode(s.redis, name, tokenFile, s.apiBase(), queues...), make(chan error, 1)
	go func() { ended <- n.Run(t.Context()) }()
	t.Cleanup(func() { <-ended })
	redistest.Eventually(t, name+" has an address", func() bool { return s.node(t, name).HTTP != "" })
	return "http://" + s.node(t, name).HTTP
}

func (s *shop) node(t *testing.T, name string) nodestore.NodeInfo {
	for _, n := range must(nodestore.Of(s.jobs).Nodes(t.Context())) {
		if n.Name == name {
			return n
		}
	}
	return nodestore.NodeInfo{}
}

// runChild is a node in a process of its own. It ends with its parent at the latest.
func runChild(redis, name string) {
	go func() { panic(newNode(redis, name, "", "", "reports").Run(context.Background())) }()
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Exit(1)
}

// crash kills a node while it runs the job that hangs, and waits for the recovery.
func (s *shop) crash(t *testing.T) {
	child := exec.CommandContext(t.Context(), must(os.Executable()), "node", s.redis, "vm4")
	must(child.StdinPipe())
	check(t, child.Start())
	redistest.Eventually(t, "vm4 is in the cluster", func() bool { return len(s.node(t, "vm1").Members) == 3 })
	s.await(t, "reports", hangingID, queue.Active)
	check(t, child.Process.Kill())
	_ = child.Wait() // it was killed
	s.await(t, "reports", hangingID, queue.Waiting)
}

// await waits until a job has a state, or with "" until it is gone. The limit outlasts a lease.
func (s *shop) await(t *testing.T, name, id string, state queue.State) {
	t.Helper()
	for end := time.Now().Add(3 * patience); ; time.Sleep(20 * time.Millisecond) {
		r, err := s.jobs.Job(t.Context(), name, id)
		if r.State == state && (err == nil || errors.Is(err, queue.ErrNoJob)) {
			return
		} else if time.Now().After(end) {
			t.Fatalf("job %s is %q (%v), want %q", id, r.State, err, state)
		}
	}
}

func (s *shop) add(t *testing.T, n int, kind string, o queue.JobOptions) (ids []string) {
	requests := make([]queue.Request, n)
	for i := range requests {
		payload := fmt.Appendf(nil, `{"shop":%d,"format":"pdf","sections":["sales","returns"],"notify":{"to":"ada@shop.example","urgent":false}}`, 118+i)
		requests[i] = queue.Request{Kind: kind, Payload: payload, JobOptions: o}
	}
	for _, r := range s.jobs.EnqueueMany(t.Context(), requests) {
		check(t, r.Err)
		ids = append(ids, r.ID)
	}
	return ids
}

// fail lets all waiting jobs of a queue fail once, as a node would.
func (s *shop) fail(t *testing.T, name string, why error) {
	session := must(jobrun.NewSession(s.store, fmt.Sprintf("vm2-%x", time.Now().UnixNano())))
	var results []*jobrun.Result
	for _, c := range must(session.Fetch(t.Context(), name, jobrun.Fetch{Want: 100})).Claims {
		results = append(results, c.Settle("vm2", why))
	}
	must(session.Fetch(t.Context(), name, jobrun.Fetch{Settle: results, Bye: true}))
}

// backdate moves the last failure of a job into the past. The earlier failures and the enqueue
// come before it, 40 s apart.
func (s *shop) backdate(t *testing.T, name, id string, ago time.Duration) {
	ctx, rdb, at := t.Context(), s.store.Redis, time.Now().Add(-ago).UnixMilli()
	key := func(what string) string { return s.store.Keys.Of(name, what) }
	check(t, rdb.ZAddXX(ctx, key("dead"), redis.Z{Member: id, Score: float64(at)}).Err())
	if lines := strings.Split(rdb.HGet(ctx, key("tries"), id).Val(), "\n"); len(lines) > 1 {
		for i := 1; i < len(lines); i, at = i+1, at-40_000 {
			_, rest, _ := strings.Cut(lines[i], " ")
			lines[i] = fmt.Sprint(at, " ", rest)
		}
		check(t, rdb.HSet(ctx, key("tries"), id, strings.Join(lines, "\n")).Err())
	}
	enqueued := strings.Fields(rdb.HGet(ctx, key("jobs"), id).Val())[4]
	for _, hash := range []string{key("jobs"), key("lines")} {
		if value := rdb.HGet(ctx, hash, id).Val(); value != "" {
			check(t, rdb.HSet(ctx, hash, id, strings.Replace(value, enqueued, fmt.Sprint(at), 1)).Err())
		}
	}
}

func (s *shop) addFailures(t *testing.T) {
	const refused = "smtp: too many connections from 10.0.3.7"
	for _, g := range []struct {
		jobs               int
		queue, kind, error string
		from, to           float64 // minutes ago
	}{
		{100, "mail", "mail.send", refused, 30, 13},
		{82, "mail", "mail.send", refused, 25, 18},
		{7, "mail", "mail.send", "smtp: no mailbox for bob@shop.example", 300, 4},
		{31, "webhooks", "shop.notify", "POST https://oldshop.example/hooks returned status 410 Gone", 600, 2},
		{11, "thumbnails", "thumb", "decode: unexpected EOF in JPEG", 160, 2},
		{2, "invoices", "invoice.pdf", `pq: duplicate key value violates unique constraint "invoice_no"`, 640, 639},
	} {
		ids := s.add(t, g.jobs, g.kind, queue.JobOptions{Queue: g.queue, MaxAttempts: 1})
		s.fail(t, g.queue, errors.New(g.error))
		for i, id := range ids {
			s.backdate(t, g.queue, id, time.Duration((g.from+(g.to-g.from)*float64(i)/float64(g.jobs))*float64(time.Minute)))
		}
	}
	s.add(t, 1, "shop.notify", queue.JobOptions{Queue: "webhooks", ID: "order-48213", MaxAttempts: 10})
	s.fail(t, "webhooks", queue.RetryIn(time.Hour, errors.New("POST https://shop.example/hooks returned status 503 Service Unavailable")))
	s.backdate(t, "webhooks", "order-48213", 9*time.Minute)
	s.add(t, 1, "report.build", queue.JobOptions{Queue: "reports", ID: hangingID, MaxAttempts: 5})
	s.fail(t, "reports", queue.RetryIn(0, errors.New(`render page 18: Get "http://charts.example/118": context deadline exceeded`)))
	s.backdate(t, "reports", hangingID, 20*time.Second)
}

func (s *shop) addWork(t *testing.T) {
	ctx := store.WithActor(t.Context(), "ada")
	s.await(t, "reports", hangingID, queue.Active)
	s.add(t, 1, "thumb", queue.JobOptions{Queue: "thumbnails", ID: "thumb-7714", Retention: time.Hour, Meta: acme.With("request", "req_8f2c41d07a")})
	s.add(t, 75, "mail.send", queue.JobOptions{Queue: "mail", Retention: time.Hour})
	s.add(t, 7, "mail.digest", queue.JobOptions{Queue: "mail", Meta: acme})
	s.add(t, 1240, "mail.send", queue.JobOptions{Queue: "mail", Delay: 3 * time.Hour})
	check(t, s.jobs.SetLimits(ctx, "reports", queue.Limits{Active: new(12), Retention: new(7 * 24 * time.Hour)}))
	for _, id := range s.add(t, 412, "report.build", queue.JobOptions{Queue: "reports"})[11:40] {
		s.backdate(t, "reports", id, 7*time.Minute)
	}
	check(t, s.jobs.Pause(ctx, "imports"))
	check(t, s.store.Record(ctx, store.AuditEntry{Who: "cli:deploy@vm1", What: store.ActionLimit, Queue: "reports", Detail: "limit 12"}))
	check(t, s.store.Record(ctx, store.AuditEntry{What: store.ActionPause, Queue: "imports"}))
	s.add(t, 64, "import.csv", queue.JobOptions{Queue: "imports"})
	must(s.jobs.Cancel(ctx, "invoices", s.add(t, 1, "invoice.pdf", queue.JobOptions{Queue: "invoices", Delay: time.Hour, Retention: time.Hour})[0]))
	meta := queue.MetaOf(map[string]string{"file": strings.ToValidUTF8(hostile, ""), strings.Repeat("W", 64): strings.Repeat("W", 200), "empty": ""})
	payload := hostile + strings.Repeat("<b>", 1<<20)
	must(s.jobs.Enqueue(ctx, queue.Request{Kind: "upload.scan", Payload: []byte(payload[:1<<20]), JobOptions: queue.JobOptions{Queue: "uploads", ID: hostileID, Meta: meta}}))
	s.await(t, "uploads", hostileID, queue.Dead)
	s.backdate(t, "uploads", hostileID, 2*time.Hour)
	s.await(t, "thumbnails", "thumb-7714", queue.Completed)
}

// addLongJob adds a job that a stop has interrupted, and that has values, a signal and an open wait.
func (s *shop) addLongJob(t *testing.T) {
	ctx, session := t.Context(), must(jobrun.NewSession(s.store, "vm2-long"))
	s.add(t, 1, "order.ship", queue.JobOptions{Queue: "orders", ID: "order-77"})
	check(t, s.jobs.Signal(ctx, "orders", "order-77", "paid", map[string]string{"note": strings.ToValidUTF8(hostile, "?")}))
	c := must(session.Fetch(ctx, "orders", jobrun.Fetch{Want: 1})).Claims[0]
	must(session.Fetch(ctx, "orders", jobrun.Fetch{Settle: []*jobrun.Result{jobrun.Stopped(c, "vm2")}}))
	c = must(session.Fetch(ctx, "orders", jobrun.Fetch{Want: 1})).Claims[0]
	check(t, c.Save(ctx, "item", 17))
	check(t, c.Save(ctx, "charge", "ch_"+strings.Repeat("W", 200)))
	must(session.Fetch(ctx, "orders", jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("vm2", jobrun.Wait("approved", 72*time.Hour))}, Bye: true}))
}

func (s *shop) addSchedules(t *testing.T) {
	for _, row := range [][4]string{
		{"nightly-invoices", "0 2 * * *", "invoices", "invoice.pdf"},
		{"stock-sync", "*/15 * * * *", "webhooks", "shop.notify"},
		{"weekly-newsletter", "30 8 * * MON", "mail", "mail.send"},
	} {
		job := queue.Request{Kind: row[3], JobOptions: queue.JobOptions{Queue: row[2]}}
		check(t, s.jobs.SetSchedule(t.Context(), queue.Schedule{Name: row[0], Cron: row[1], Zone: "Europe/Berlin", Job: job}))
	}
	check(t, s.jobs.PauseSchedule(t.Context(), "weekly-newsletter"))
}

// addPullWorker lets a pull worker hold two jobs of the queue exports.
func (s *shop) addPullWorker(t *testing.T) {
	s.add(t, 3, "export.xlsx", queue.JobOptions{Queue: "exports"})
	body := strings.NewReader(`{"queues":["exports"],"max":2,"worker":"web-1:4711","wait":"30s","lease":"1h"}`)
	r := must(http.NewRequestWithContext(t.Context(), "POST", s.api+"/v1/lease", body))
	r.Header.Set("Authorization", "Bearer "+s.tokens["ada"])
	r.Close = true
	check(t, must(http.DefaultClient.Do(r)).Body.Close())
}

// addHistory writes the counters of the last four hours, which the sweeper then folds.
func (s *shop) addHistory(t *testing.T) {
	now := time.Now().Unix() / 60
	for name, usual := range map[string]float64{"mail": 620, "webhooks": 410, "thumbnails": 260, "reports": 40, "invoices": 25} {
		counters := map[string]any{}
		for ago := 1.0; ago <= 240; ago++ {
			set := func(counter string, n float64) { counters[fmt.Sprint(now-int64(ago), " ", counter)] = int(n) }
			came := usual * (1 + 0.2*math.Sin(ago/9+usual) + 0.07*math.Sin(ago*ago+usual))
			done, failed := came, came/150
			if outage := 1 - math.Abs(ago-21)/9; name == "mail" && outage > 0 {
				done, failed = came*(1-0.7*outage), 0.6*came*outage
				set("dead", 20*outage)
			} else if name == "reports" && ago < 20 {
				came += 21
			}
			set("enqueued", came)
			set("completed", done)
			set("failed", failed)
			set("retried", failed)
			set("w3", done) // they waited up to 1 s
		}
		check(t, s.store.Redis.HSet(t.Context(), s.store.Keys.Of(name, "minutes"), counters).Err())
	}
}
