package flow_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

// as returns a space for a user of deploy/users.acl, with further rules.
func as(t *testing.T, server *redistest.Server, user string, more ...any) *space {
	acl, err := os.ReadFile("../../deploy/users.acl")
	if err != nil {
		t.Fatal(err)
	}
	_, line, _ := strings.Cut(string(acl), "user "+user+" ")
	line, _, _ = strings.Cut(line, "\n")
	command := []any{"acl", "setuser", user, "reset"}
	for rule := range strings.FieldsSeq(line) {
		command = append(command, rule)
	}
	if err := server.Client(t).Do(t.Context(), append(append(command, "on", ">secret"), more...)...).Err(); err != nil {
		t.Fatal(err)
	}
	s := spaceOn(t, "redis://"+user+":secret@"+server.Addr())
	s.prefix = "kelpie"
	s.c, err = queue.New(s.rdb, queue.Options{})
	s.ok(err)
	return s
}

func TestFlowsWorkWithTheReleasedUsersOfRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	f := flow.Flow{ID: "f", Steps: album()}
	app := as(t, server, "enqueue", "resetkeys", "~kelpie:{*}:meta", "~kelpie:{cluster}:format")
	if _, err := flow.Start(app.ctx, app.c, f); !errors.Is(err, queue.ErrRefused) || !strings.Contains(err.Error(), "~kelpie:{:flows}:*") {
		t.Errorf("without the keys of flows: %v", err)
	}
	app = as(t, server, "enqueue")
	_, err := flow.Start(app.ctx, app.c, f)
	app.ok(err)
	s := as(t, server, "kelpie", "-xadd", "-xread", "-xtrim") // they are optional
	s.on("resize", failOnce())
	s.node()
	s.ends(f.ID, failedAlbum)
	s.ok(flow.Retry(s.ctx, s.c, f.ID))
	s.ends(f.ID, retriedAlbum)
	s.ok(flow.Remove(s.ctx, s.c, f.ID))
}

func TestAFullRedisRefusesAStartAndAllowsACancel(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	s := spaceOn(t, server.URL())
	id := s.start(flow.Job("a", work, 0), flow.Batch("b", work, upTo(3), queue.JobOptions{Queue: "unserved"}).After("a"))
	s.node()
	s.reaches(id, "b running")
	server.Config("maxmemory", "1")
	if _, err := flow.Start(s.ctx, s.c, flow.Flow{Steps: album()}); !errors.Is(err, queue.ErrFull) {
		t.Errorf("the start: %v", err)
	}
	s.ok(flow.Cancel(s.ctx, s.c, id))
	s.ends(id, "cancelled, a completed 1+0/1, b failed 0+3/3")
}

func TestAFlowThatHasStartedEndsOnAFullRedis(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	s := spaceOn(t, server.URL())
	s.on("sum", sumOf("squares"))
	id := s.start(flow.Batch("squares", work, upTo(300)), flow.Job("sum", work, 0, other).Inputs("squares"))
	server.Config("maxmemory", "1")
	s.node()
	s.ends(id, "completed, squares completed 300+0/300, sum completed 1+0/1")
	s.wantResult(id, "sum", sumOfSquares(300))
	s.wantRuns(map[string]int{"squares": 300, "sum": 1})
}
