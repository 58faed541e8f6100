package limits

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

var check = testkit.Check

// space is a namespace whose nodes take their steps by hand.
type space struct {
	*queue.Client
	t   *testing.T
	ctx context.Context
}

func spaceOn(t *testing.T, rdb redis.UniversalClient, prefix string) space {
	c := testkit.Must(queue.New(rdb, queue.Options{Prefix: prefix}))
	t.Cleanup(func() { _ = c.Close() })
	return space{c, t, t.Context()}
}

func newSpace(t *testing.T) space {
	t.Parallel()
	return spaceOn(t, redistest.Client(t), redistest.Prefix(t))
}

type node struct {
	space
	applier Applier
	info    nodestore.NodeInfo
}

// join describes a node, and takes no step.
func (s space) join(name, app, revision string, set Set) *node {
	n := &node{s, Applier{Client: s.Client}, nodestore.NodeInfo{Name: name, Session: fmt.Sprint(name, "-", rand.Uint32()), App: app, Revision: revision, Limits: set, MinorFormat: store.MinorFormat}}
	n.beat(false)
	return n
}

func (s space) start(name, app, revision string, set Set) *node {
	n := s.join(name, app, revision, set)
	n.step()
	return n
}

func (n *node) beat(bye bool) {
	testkit.Must(store.Of(n).Heartbeat(n.ctx, store.Heartbeat{Session: n.info.Session, Info: testkit.Must(json.Marshal(n.info)), Bye: bye}))
}

func (n *node) step() { testkit.Must(n.applier.Step(n.ctx, n.info)) }
func (n *node) stop() { n.beat(true) }

// want compares the limit of active jobs and the declared limits of a queue.
func (s space) want(name, want string) {
	s.t.Helper()
	q := testkit.Must(s.Queue(s.ctx, name))
	if got := fmt.Sprint(q.Limit, q.DeclaredLimits()); got != want {
		s.t.Errorf("queue %s has %s, want %s", name, got, want)
	}
}

func mail(limit string) Set { return Set{"mail": {"limit": limit}} }

func TestEverySettingCanBeDeclaredOverriddenAndReset(t *testing.T) {
	s := newSpace(t)
	for _, setting := range store.Settings {
		name, unit := setting.Name, map[string]string{store.TypeRate: "/m", store.TypeDuration: "d"}[setting.Type()]
		want := func(d queue.DeclaredLimit) {
			t.Helper()
			if got := testkit.Must(s.Queue(s.ctx, name)).DeclaredLimits(); len(got) != 1 || got[0] != d {
				t.Errorf("got %v, want %v", got, d)
			}
		}
		n := s.start(name, name, "1", Set{name: {name: "7" + unit}})
		declared := queue.DeclaredLimit{Setting: name, App: name, Declared: "7" + unit, Effective: "7" + unit}
		want(declared)
		var none queue.Limits
		check(t, errors.Join(setting.Parse(&none, "0"), s.SetLimits(s.ctx, name, none)))
		n.step()
		want(queue.DeclaredLimit{Setting: name, App: name, Declared: "7" + unit, Effective: setting.Format("0")})
		check(t, s.ResetLimits(s.ctx, name, name))
		want(declared)
	}
}

func TestAnOverrideOutlivesNewVersionsAndItsDeclaration(t *testing.T) {
	s := newSpace(t)
	check(t, errors.Join(s.CreateQueue(s.ctx, "mail"), s.Limit(s.ctx, "mail", 3), s.SetLimits(s.ctx, "mail", queue.Limits{DeadLimit: new(9)})))
	s.start("a", "shop", "1", mail("10")).stop()
	s.want("mail", "3 [{limit shop 10 3}]")
	s.start("b", "shop", "2", mail("20")).stop()
	s.want("mail", "3 [{limit shop 20 3}]")
	s.start("c", "shop", "3", nil)
	s.want("mail", "3 [{limit  0 3}]")
	check(t, errors.Join(s.ResetLimits(s.ctx, "mail"), s.Limit(s.ctx, "mail", 4)))
	s.want("mail", "4 []")
	if q := testkit.Must(s.Queue(s.ctx, "mail")); q.DeadLimit != 9 {
		t.Errorf("the reset changed the dead limit, which nobody had declared, to %d", q.DeadLimit)
	}
}

func TestARolloutAndARollback(t *testing.T) {
	s := newSpace(t)
	old := s.start("a", "shop", "v1.9", Set{"mail": {"limit": "10"}, "sms": {"limit": "1"}})
	canary := s.start("b", "shop", "v1.10", Set{"mail": {"limit": "20"}, "push": {"limit": "2"}})
	old.step()
	s.start("c", "shop", "v1.8", nil)
	s.want("mail", "20 [{limit shop 20 20}]")
	s.want("sms", "0 []")
	canary.stop()
	old.step()
	s.want("mail", "10 [{limit shop 10 10}]")
	s.want("sms", "1 [{limit shop 1 1}]")
	s.want("push", "0 []")
}

func TestARollbackToAVersionWithoutLimitsRemovesThem(t *testing.T) {
	s := newSpace(t)
	old := s.start("a", "shop", "1", nil)
	s.start("b", "shop", "2", mail("20")).stop()
	old.step()
	s.want("mail", "0 []")
}

// beforeScript calls do before the first call of configure.lua.
type beforeScript struct{ do func() }

func (*beforeScript) DialHook(next redis.DialHook) redis.DialHook { return next }
func (*beforeScript) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
func (b *beforeScript) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if do := b.do; do != nil && cmd.Name() == "evalsha" && cmd.Args()[1] == store.ConfigureScript.Lua().Hash() {
			b.do = nil
			do()
		}
		return next(ctx, cmd)
	}
}

func TestALateWriteOfAnOldNodeDoesNotUndoANewOne(t *testing.T) {
	t.Parallel()
	rdb, hook := redistest.Client(t), &beforeScript{}
	rdb.AddHook(hook)
	s := spaceOn(t, rdb, redistest.Prefix(t))
	hook.do = func() { s.start("b", "shop", "2", mail("20")) }
	s.start("a", "shop", "1", mail("10"))
	s.want("mail", "20 [{limit shop 20 20}]")
}

func TestANodeWritesOnlyLimitsThatOtherNodesSee(t *testing.T) {
	s := newSpace(t)
	n := s.start("a", "shop", "1", mail("10"))
	n.info.Limits = mail("20")
	n.step()
	s.want("mail", "10 [{limit shop 10 10}]")
	n.beat(false)
	n.step()
	s.want("mail", "20 [{limit shop 20 20}]")
}

func TestTheFirstAppKeepsASettingWhileItLives(t *testing.T) {
	s := newSpace(t)
	shop := s.start("a", "shop", "1", mail("10"))
	blog := s.start("b", "blog", "1", Set{"mail": {"limit": "5", "capacity": "7"}})
	s.want("mail", "10 [{limit shop 10 10} {capacity blog 7 7}]")
	shop.stop()
	blog.step()
	s.want("mail", "5 [{limit blog 5 5} {capacity blog 7 7}]")
	s.start("c", "shop", "1", mail("10"))
	s.start("d", "blog", "2", nil)
	s.want("mail", "10 [{limit shop 10 10}]")
}

func TestOnlyTheLimitsOfAnAppWithoutNodesCanBeForgotten(t *testing.T) {
	s := newSpace(t)
	n := s.start("a", "shop", "1", mail("10"))
	if err := s.RemoveQueue(s.ctx, "mail"); !errors.Is(err, queue.ErrWrongState) {
		t.Errorf("removing a declared queue: %v", err)
	}
	testkit.Must(Forget(s.ctx, s.Client, "mail"))
	n.stop()
	s.want("mail", "10 [{limit shop 10 10}]")
	testkit.Must(Forget(s.ctx, s.Client, "mail"))
	s.want("mail", "0 []")
	s.start("b", "shop", "1", mail("10"))
	s.want("mail", "10 [{limit shop 10 10}]")
}

func TestLimitsReturnToAQueueThatHasLostThem(t *testing.T) {
	s := newSpace(t)
	n, rdb, meta := s.start("a", "shop", "1", mail("10")), store.Of(s).Redis, store.Of(s).Key("mail", "meta")
	check(t, rdb.Del(s.ctx, meta).Err()) // as when its master is empty
	n.step()
	s.want("mail", "10 [{limit shop 10 10}]")
	check(t, errors.Join(rdb.HDel(s.ctx, meta, "limit").Err(), rdb.HSet(s.ctx, meta, "retired", 1).Err())) // as release 1.4 removes it
	n.step()
	s.want("mail", "10 [{limit shop 10 10}]")
	if rdb.HExists(s.ctx, meta, "retired").Val() {
		t.Error("the queue is still removed")
	}
}

func TestLimitsWorkOnAFullRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	s := spaceOn(t, server.Client(t), "kelpie")
	server.Config("maxmemory", "1")
	s.start("a", "shop", "1", mail("10")).stop()
	check(t, errors.Join(s.SetLimits(s.ctx, "mail", queue.Limits{Active: new(3)}), s.CreateQueue(s.ctx, "new"), s.SetLimits(s.ctx, "new", queue.Limits{Capacity: new(1)})))
	s.want("mail", "3 [{limit shop 10 3}]")
	check(t, s.ResetLimits(s.ctx, "mail"))
	s.want("mail", "10 [{limit shop 10 10}]")
	s.start("b", "shop", "2", nil)
	s.want("mail", "0 []")
}

func TestProblems(t *testing.T) {
	now := time.Now()
	node := func(name, app, revision string, age time.Duration, set Set) nodestore.NodeInfo {
		return nodestore.NodeInfo{Name: name, App: app, Revision: revision, Since: now.Add(-age), Limits: set}
	}
	for name, tt := range map[string]struct {
		other nodestore.NodeInfo
		want  string
	}{
		"apps that agree":             {node("b", "blog", "1", 0, mail("10")), ""},
		"apps with other settings":    {node("b", "blog", "1", 0, Set{"mail": {"rate": "5/s"}}), ""},
		"apps that disagree":          {node("b", "blog", "1", 0, mail("0")), "App blog declares limit 0, and app shop declares 10."},
		"a rollout":                   {node("b", "shop", "2", time.Minute, mail("5")), ""},
		"a rollout that does not end": {node("b", "shop", "2", time.Hour, nil), "It declares limit 10, but node b decides"},
		"an old node without limits":  {node("b", "shop", "0", time.Hour, nil), ""},
	} {
		got := Problems([]nodestore.NodeInfo{node("a", "shop", "1", time.Hour, mail("10")), tt.other}, now)
		if (got == nil) != (tt.want == "") || got != nil && (got[0].Queue != "mail" || !strings.Contains(got[0].Detail, tt.want)) {
			t.Errorf("%s: got %v, want %q", name, got, tt.want)
		}
	}
}

func TestALargeFileDoesNotFlushTheAuditLog(t *testing.T) {
	s, set := newSpace(t), Set{}
	for i := range 25 {
		put(set, fmt.Sprint("q", i), "limit", "1")
	}
	s.start("a", "shop", "1", set)
	if entries := testkit.Must(store.Of(s).AuditLog(s.ctx, 99)); len(entries) != 20 || !strings.HasSuffix(entries[0].Detail, "5 more") {
		t.Errorf("audit log: %v", entries)
	}
}
