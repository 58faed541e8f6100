package conformance

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// tagging is the setting of a client whose hook sets the pair "tag".
var tagging = object{"tag": true}

func (s *site) wantMeta(id string, want map[string]string) {
	s.Helper()
	if got := s.job(id).Meta.Map(); !maps.Equal(got, want) {
		s.Errorf("job %s has the metadata %v, want %v", id, got, want)
	}
}

func TestRow35MetadataAndTheHookReachTheHandler(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		const odd = "é \"&=%+\n"
		c := s.client(tagging)
		s.worker(nil)
		job := func(meta object) object { return object{"kind": "meta", "retention_ms": 3_600_000, "meta": meta} }

		s.wantResult(c.enqueue(job(object{})), object{})
		one := c.do("enqueue", object{"tag": "one", "job": job(object{"a": odd, "empty": ""})})
		s.wantResult(one.ID, object{"tag": "one", "a": odd, "empty": ""})

		many := c.do("enqueue_many", object{"tag": "many", "jobs": []object{job(object{}), job(object{"tag": "own"})}})
		s.wantResult(many.IDs[0], object{"tag": "many"})
		s.wantResult(many.IDs[1], object{"tag": "own"})
		mixed := c.do("enqueue_many", object{"jobs": []object{job(object{}), job(object{"a": "b"})}})
		s.wantResult(mixed.IDs[0], object{})
		s.wantResult(mixed.IDs[1], object{"a": "b"})

		flow := c.do("start_flow", object{"tag": "flow", "steps": []object{
			{"step": "a", "kind": "meta", "meta": object{"n": "1"}},
			{"step": "b", "kind": "meta", "meta": object{"n": "2"}, "after": []string{"a"}, "payloads": []object{{}}},
		}}).ID
		c.onFlow(flow, "wait", "completed: completed completed")
		c.wantStepResult(flow, "a", object{"tag": "flow", "n": "1"})
		c.wantStepResult(flow, "b", object{"tag": "flow", "n": "2"})

		c.do("set_schedule", object{"tag": "no", "name": s.queue, "cron": "@yearly", "job": job(object{"a": "b"})})
		if stored, err := s.cluster.client.Schedule(s.Context(), s.queue); err != nil || stored.Job.Meta != (queue.Meta{}).With("a", "b") {
			s.Errorf("the job of the schedule is %+v, %v", stored.Job, err)
		}
	})
}

func TestRow35SharedEnqueuesKeepTheirOwnMetadata(t *testing.T) {
	each(t, func(s *site) {
		s.proxy.handle(slowly((*exchange).pass))
		jobs := numbered()
		for i, job := range jobs {
			job["meta"] = object{"n": fmt.Sprint(i)}
		}
		a := s.client(tagging).do("enqueue_each", object{"tag": "each", "jobs": jobs})
		s.wantOwnJobs(a, jobs)
		for i, outcome := range a.Outcomes {
			s.wantMeta(outcome.ID, map[string]string{"tag": "each", "n": fmt.Sprint(i)})
		}
	})
}

func TestRow35AnOutboxRowHasMetadata(t *testing.T) {
	testkit.Slow(t)
	eachOn(t, ownCluster, func(s *site) {
		c := s.client(tagging)
		file := s.outboxFile(c)
		ids := c.do("outbox", object{"tag": "row", "file": file, "end": "COMMIT", "jobs": []object{{"kind": "other", "meta": object{"a": "é"}}}}).IDs
		s.relay(file)
		s.eventually("the job", func() bool {
			_, err := s.cluster.client.Job(s.Context(), s.queue, ids[0])
			return err == nil
		})
		s.wantMeta(ids[0], map[string]string{"tag": "row", "a": "é"})
	})
}

func TestRow35AClientHasTheLimitsOfANode(t *testing.T) {
	long := func(n int) string { return strings.Repeat("x", n) }
	pairs := func(n int) map[string]string {
		all := map[string]string{}
		for i := range n {
			all[fmt.Sprint("k", i)] = ""
		}
		return all
	}
	each(t, func(s *site) {
		c := s.client(object{"api": "http://" + *s.cluster.nodes[0].address.Load()}) // the proxy accepts only valid jobs
		file := s.outboxFile(c)
		for _, meta := range []map[string]string{
			{"": "a"}, {"a b": ""}, {"é": ""}, {"a\n": ""}, {"aZ0._-": ""}, {long(64): ""}, {long(65): ""},
			{"a": long(256)}, {"a": long(255) + "é"}, {"a": "\x00"}, pairs(16), pairs(17),
			{"a": long(255), "b": long(255)}, {"a": long(255), "b": long(254) + "é"},
		} {
			_, refusal := s.cluster.client.Enqueue(s.Context(), s.request("other", nil, queue.JobOptions{Meta: queue.MetaOf(meta)}))
			job := object{"kind": "other", "meta": meta}
			direct := c.try("enqueue", object{"job": job})
			outbox := c.try("outbox", object{"file": file, "end": "ROLLBACK", "jobs": []object{job}})
			if (direct.Error == "") != (refusal == nil) || (outbox.Error == "") != (refusal == nil) {
				s.Errorf("%.100s: Go says %v, enqueue %s, and the outbox %s", encode(meta), refusal, direct, outbox)
			}
		}
	})
}
