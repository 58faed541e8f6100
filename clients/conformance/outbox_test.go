package conformance

import (
	"cmp"
	"maps"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// outboxFile returns the name of a SQLite file, in which a client has created the table.
func (s *site) outboxFile(c *driver) string {
	cmd := exec.Command(s.cluster.binary, "outbox", "schema", "sqlite")
	cmd.Env = []string{"KELPIE_CONFIG=off"}
	schema, err := cmd.Output()
	s.check(err)
	file := filepath.Join(s.group.Dir(), "shop.db")
	c.do("sql", object{"file": file, "script": string(schema)})
	return file
}

// relay starts a node that only relays a file.
func (s *site) relay(file string) {
	node, err := s.group.Start(process.Command{Name: "relay", Program: s.cluster.binary, Args: []string{
		"node", "--name", newName("relay"), "--redis", s.cluster.redis.URL(), "--workers", "off",
		"--gossip", "127.0.0.1:0", "--http", "127.0.0.1:0", "--outbox", "sqlite://" + file,
	}})
	s.check(err)
	s.Cleanup(func() {
		if s.Failed() {
			s.Log(node.LogTail(20))
		}
	})
}

// Each job goes through the outbox and, under another key, through enqueue. Both must store the same.
func TestAnOutboxStoresTheJobsOfCommittedTransactions(t *testing.T) {
	testkit.Slow(t)
	eachOn(t, ownCluster, func(s *site) {
		const trace = "00-0af7651916cd43dd8448eb211c80319c-"
		jobs := func(key string) []object {
			return []object{
				{"kind": "echo", "payload": object{"value": "é'%s?$1\\\x00" + secret}, "keep_result": true, "traceparent": trace + "b7ad6b7169203331-01"},
				{"kind": "other"},
				{
					"kind": "other", "payload": []int{17}, "id": key, "delay_ms": 3_600_000, "priority": 0, "max_attempts": 7, "timeout_ms": 90_000,
					"backoff": "exponential", "backoff_base_ms": 2000, "backoff_max_ms": 60_000, "retention_ms": 7_200_000, "expires_ms": 5000,
				},
				{"kind": "other", "payload": nil, "at": "2100-01-02T03:04:05+00:00", "group": "account:9", "order": "strict"},
				{"kind": "other", "unique": key, "unique_for_ms": 60_000, "unique_while": "waiting", "on_duplicate": "update", "payload": 1},
			}
		}
		c, relayed := s.client(nil), jobs("relayed")
		file := s.outboxFile(c)
		c.do("outbox", object{"file": file, "end": "ROLLBACK", "jobs": jobs("undone")})
		ids := c.do("outbox", object{"file": file, "end": "COMMIT", "jobs": relayed}).IDs
		relayed[4]["payload"] = 2
		c.do("outbox", object{"file": file, "end": "COMMIT", "jobs": relayed[4:]})
		s.relay(file)
		s.eventually("the update of the unique job", func() bool {
			r, err := s.cluster.client.Job(s.Context(), s.queue, ids[4])
			return err == nil && string(r.Payload) == "2"
		})
		s.wantEnqueued(len(relayed))

		direct := jobs("direct")
		direct[4]["payload"] = 2
		for i, job := range direct {
			if got, want := withoutIdentity(s.job(ids[i])), withoutIdentity(s.job(c.enqueue(job))); !reflect.DeepEqual(got, want) {
				s.Errorf("the outbox has stored\n%+v\nand enqueue\n%+v", got, want)
			}
		}
		if e := s.worker(nil).await("start", ids[0]); !strings.HasPrefix(e.Traceparent, trace) {
			s.Errorf("%s, want the trace %s", e, trace)
		}
	})
}

// withoutIdentity removes the id and the unique key, and counts times from the enqueue.
func withoutIdentity(r queue.Record) queue.Record {
	for _, at := range []*time.Time{&r.DueAt, &r.ExpiresAt} {
		if since := at.Sub(r.EnqueuedAt); !at.IsZero() && since < 24*time.Hour {
			*at = time.Time{}.Add(since)
		}
	}
	r.ID, r.EnqueuedAt = "", time.Time{}
	if r.Unique != "" {
		r.Unique, r.DueAt = "key", time.Time{} // an update keeps the earlier due time
	}
	return r
}

func TestAnOutboxRefusesWhatANodeRefuses(t *testing.T) {
	testkit.Slow(t)
	const day = 86_400_000
	long := func(n int) string { return strings.Repeat("x", n) }
	each(t, func(s *site) {
		c := s.client(object{"api": "http://" + *s.cluster.nodes[0].address.Load()}) // the proxy accepts only valid jobs
		file := s.outboxFile(c)
		for _, options := range []object{
			{"kind": "a:b"}, {"kind": ".."}, {"kind": "cluster"}, {"kind": long(100)}, {"kind": long(101)},
			{"id": "a b"}, {"id": ""}, {"id": 17}, {"id": long(100)}, {"id": long(101)}, {"id": "a", "unique": "a"},
			{"priority": -1}, {"priority": 9}, {"priority": 10}, {"priority": 1.5}, {"priority": true},
			{"max_attempts": 0}, {"max_attempts": 1_000_000}, {"max_attempts": 1_000_001},
			{"timeout_ms": 0}, {"timeout_ms": 1}, {"expires_ms": 0}, {"retention_ms": 0}, {"retention_ms": -1000},
			{"at": "1969-12-31T00:00:00+00:00"}, {"at": "1970-01-01T00:00:00+00:00"}, {"at": "2100-01-01T00:00:00+00:00", "delay_ms": 1},
			{"backoff": "linear"}, {"backoff_base_ms": day}, {"backoff_base_ms": day + 1}, {"backoff_max_ms": 999}, {"backoff_max_ms": 1000},
			{"unique": ""}, {"unique": long(512)}, {"unique": long(511) + "é"}, {"unique_for_ms": 1000}, {"on_duplicate": "replace"},
			{"unique": "b", "unique_for_ms": 366 * day}, {"unique": "c", "unique_for_ms": 367 * day},
			{"unique": "d", "unique_while": "active"}, {"unique": "e", "on_duplicate": "merge"},
			{"group": ""}, {"group": "é"}, {"order": "strict"}, {"group": "-", "order": "strict"}, {"group": "a", "order": "fifo"},
			{"payload": long(queue.DefaultMaxPayload - 2)}, {"payload": long(queue.DefaultMaxPayload - 1)},
		} {
			job := object{"kind": "other"}
			maps.Copy(job, options)
			direct := c.try("enqueue", object{"job": job})
			outbox := c.try("outbox", object{"file": file, "end": "ROLLBACK", "jobs": []object{job}})
			if (direct.Error == "") != (outbox.Error == "") {
				s.Errorf("%.200s: enqueue says %q, and the outbox %q", encode(options), cmp.Or(direct.Message, "yes"), cmp.Or(outbox.Message, "yes"))
			}
		}
	})
}
