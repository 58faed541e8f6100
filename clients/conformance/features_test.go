package conformance

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// wantJobsOfAll lets Go and each client enqueue a job and read its result.
func (s *site) wantJobsOfAll() {
	value := object{"text": "é 😀 \u2028 \x00 <a>", "list": []any{1, 2.5, true, nil}, "largest": 1<<53 - 1, "empty": object{}}
	s.wantResult(s.enqueue("echo", object{"value": value}), value)
	for _, l := range installed() {
		c := s.in(l).client(nil)
		id := c.enqueue(object{"kind": "echo", "payload": object{"value": value}, "keep_result": true})
		if a := c.do("result", object{"id": id, "timeout_ms": 300_000}); !sameJSON(a.Result, value) {
			s.Errorf("%s got %s, want %s", l.name, a, encode(value))
		}
	}
}

func TestAWorkerRunsTheJobsOfAllLanguages(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.worker(nil)
		s.wantJobsOfAll()
	})
}

func TestGoRunsTheJobsOfAllLanguages(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	first := installed()[0]
	s := newSite(t, sharedCluster(t), first)
	n, err := node.New(node.Config{
		Redis: s.cluster.redis.URL(), Name: newName("go"), Gossip: "off", Queues: []node.Queue{{Name: s.queue}}, Logger: slog.New(slog.DiscardHandler),
	})
	s.check(err)
	type echo struct{ Value json.RawMessage }
	node.Handle(n, queue.Define[echo]("echo", queue.JobOptions{Queue: s.queue}), func(_ context.Context, j *queue.Job[echo]) error {
		return j.Result(j.In.Value)
	})
	ended := make(chan error, 1)
	go func() { ended <- n.Run(t.Context()) }()
	t.Cleanup(func() { s.check(<-ended) })
	s.wantJobsOfAll()
}

func TestOptionsReachRedis(t *testing.T) {
	each(t, func(s *site) {
		r := s.job(s.client(nil).enqueue(object{"kind": "mail.send", "delay_ms": 90_500, "max_attempts": 7, "timeout_ms": 1500, "keep_result": true}))
		delay := r.DueAt.Sub(r.EnqueuedAt).Round(100 * time.Millisecond)
		if r.Kind != "mail.send" || r.State != queue.Delayed || delay != 90500*time.Millisecond || r.MaxAttempts != 7 || r.Timeout != 1500*time.Millisecond || !r.Await {
			s.Errorf("the job is %+v", r)
		}
	})
}

func TestAResultSaysHowTheJobHasEnded(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, c := s.worker(nil), s.client(nil)
		result := func(id string) object { return object{"id": id, "timeout_ms": 300_000} }

		dead := c.enqueue(object{"kind": "fail", "payload": object{"how": "discard"}, "keep_result": true})
		c.wantError("JobDead", "result", result(dead))

		running := c.enqueue(object{"kind": "sleep", "payload": object{"until": s.newGate()}, "keep_result": true, "id": "a/b?c#d%e"})
		w.await("start", running)
		c.wantError("TimeoutError", "result", object{"id": running, "timeout_ms": 300})

		waiting := c.enqueue(object{"kind": "echo", "keep_result": true})
		unkept := c.enqueue(object{"kind": "echo"})
		if a := c.wantError("", "result", result(unkept)); !regexp.MustCompile(`keep_result|keepResult`).MatchString(a.Message) {
			s.Errorf("%s, want the name of the option", a)
		}
		for _, id := range []string{waiting, running} {
			c.do("cancel", object{"id": id})
			c.wantError("JobCancelled", "result", result(id))
			s.awaitState(id, queue.Cancelled)
		}
		w.wantEvents(running, "start stop end")
		w.wantEvents(waiting, "")
	})
}

func TestAScheduleRunsUntilItIsRemoved(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, c := s.worker(nil), s.client(nil)
		c.do("set_schedule", object{"name": s.queue, "cron": "@every 1s", "job": object{"kind": "typed", "payload": object{"n": 7}}})
		w.awaitOutput("a job of the schedule", func() bool { return len(w.output()) > 0 })
		s.wantResult(w.output()[0].ID, 7)
		if a := c.do("request", object{"method": "GET", "path": "/v1/schedules/" + s.queue}); !strings.Contains(string(a.Result), "@every 1s") {
			s.Errorf("the schedule is %s", a)
		}
		c.do("remove_schedule", object{"name": s.queue})
		if _, err := s.cluster.client.Schedule(s.Context(), s.queue); !errors.Is(err, queue.ErrNoSchedule) {
			s.Errorf("after the removal: %v, want ErrNoSchedule", err)
		}
	})
}

func TestRequestReachesOtherRoutes(t *testing.T) {
	each(t, func(s *site) {
		s.enqueue("echo", nil)
		s.client(nil).do("request", object{"method": "PATCH", "path": "/v1/queues/" + s.queue, "body": object{"paused": true}})
		if !s.counts().Paused {
			s.Error("the queue is not paused")
		}
	})
}

func TestATraceGoesThroughJobs(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		const trace = "00-0af7651916cd43dd8448eb211c80319c-"
		w, c := s.worker(nil), s.client(nil)
		parent := c.enqueue(object{"kind": "spawn", "keep_result": true, "traceparent": trace + "b7ad6b7169203331-01"})
		var child string
		s.check(json.Unmarshal(s.awaitState(parent, queue.Completed).Result, &child))
		for _, id := range []string{parent, child} {
			if e := w.await("start", id); !strings.HasPrefix(e.Traceparent, trace) {
				s.Errorf("%s, want the trace %s", e, trace)
			}
		}
		if e := w.await("start", c.enqueue(anyJob)); e.Traceparent != "" {
			s.Errorf("a job without a trace: %s", e)
		}
	})
}

// newCA returns the file of a new CA, and a certificate of it for an address.
func (s *site) newCA(address net.IP) (file string, server tls.Certificate) {
	sign := func(c, parent *x509.Certificate, parentKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		s.check(err)
		if parent == nil {
			parent, parentKey = c, key
		}
		c.NotBefore, c.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), parentKey)
		s.check(err)
		c, err = x509.ParseCertificate(der)
		s.check(err)
		return c, key
	}
	ca, caKey := sign(&x509.Certificate{Subject: pkix.Name{CommonName: "CA"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, nil, nil)
	leaf, key := sign(&x509.Certificate{Subject: pkix.Name{CommonName: "node"}, IPAddresses: []net.IP{address}}, ca, caKey)
	file = filepath.Join(s.group.Dir(), "ca.pem")
	s.check(os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw}), 0o600))
	return file, tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}
}

func TestAPrivateCAIsAcceptedOnlyIfItIsNamed(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		ca, certificate := s.newCA(net.IP{127, 0, 0, 1})
		s.proxy = newProxy(s.T, s.cluster, certificate)
		s.client(object{"retry_ms": 500}).wantError("", "enqueue", object{"job": anyJob})
		if len(s.proxy.all(routeEnqueue)) > 0 {
			s.Error("the client has sent its token to a server that it cannot trust")
		}
		w, g := s.worker(object{"ca": ca}), s.newGate()
		id := s.client(object{"ca": ca}).enqueue(object{"kind": "sleep", "payload": object{"until": g}, "keep_result": true})
		w.await("start", id)
		s.awaitHeartbeats(s.lastLease(id), 1)
		s.open(g)
		s.wantOneRun(w, id)
	})
}
