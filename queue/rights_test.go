package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// leastUser is the command that makes the user of a node, which is a line of
// deploy/users.acl, as words, with this password and prefix.
func leastUser(t *testing.T, password, prefix string) (words []any) {
	t.Helper()
	b, err := os.ReadFile("../deploy/users.acl")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^user kelpie .*$`).FindString(string(b))
	line = strings.NewReplacer("user kelpie off", "ACL SETUSER kelpie on", ">PASSWORD", ">"+password, "~kelpie:*", "~"+prefix+":*").Replace(line)
	for _, w := range strings.Fields(line) {
		words = append(words, w)
	}
	if len(words) < 20 {
		t.Fatalf("deploy/users.acl has no user to make, but %v", words)
	}
	return words
}

// restricted is a Redis with the least user, and a client that is that user.
type restricted struct {
	t      *testing.T
	admin  *redis.Client
	prefix string
	c      *Client
}

func restrict(t *testing.T, server *redistest.Server) *restricted {
	t.Helper()
	r := &restricted{t: t, admin: server.Client(t), prefix: redistest.Prefix(t)}
	user := "u" + r.prefix
	words := leastUser(t, "pw", r.prefix)
	words[2] = user
	r.acl(words...)
	rdb, err := Connect("redis://" + user + ":pw@" + server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = rdb.Close() })
	if r.c, err = New(rdb, Options{Prefix: r.prefix, Patience: time.Second}); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *restricted) acl(words ...any) {
	r.t.Helper()
	if err := r.admin.Do(r.t.Context(), words...).Err(); err != nil {
		r.t.Fatalf("%v: %v", words, err)
	}
}

// change gives or takes rights of the user, as ACL SETUSER has them.
func (r *restricted) change(rules ...any) {
	r.t.Helper()
	r.acl(append([]any{"acl", "setuser", "u" + r.prefix}, rules...)...)
}

// Case C129.
func TestEachMissingRightIsNamed(t *testing.T) {
	t.Parallel() // on redis-server only: see lacks["config"]
	server := redistest.Dedicated(t)
	r := restrict(t, server)
	check := func(want string) {
		t.Helper()
		err := r.c.store.CheckRights(t.Context())
		if want == "" && err != nil || want != "" && (!errors.Is(err, ErrRefused) || !strings.HasSuffix(err.Error(), want)) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	check("")
	for _, command := range store.Commands() {
		r.change("-" + command)
		check(": ACL SETUSER u" + r.prefix + " +" + command)
		r.change("+" + command)
	}
	r.change("-zadd", "-info", "resetkeys")
	check(" +info +zadd ~" + r.prefix + ":*")
	if !strings.HasPrefix(server.Version(), "6.") { // rights to read keys alone came with 7.0
		r.change("+@all", "%R~"+r.prefix+":*")
		check("u" + r.prefix + " ~" + r.prefix + ":*")
	}
	r.change("+@all", "resetkeys", "~"+r.prefix+":*", "resetpass", ">other")
	if err := r.c.store.Redis.(*redis.Client).Ping(t.Context()).Err(); err != nil {
		t.Errorf("who is logged in stays so: %v", err)
	}
}

func TestARefusedWaitIsNamed(t *testing.T) {
	t.Parallel()
	r := restrict(t, redistest.Dedicated(t))
	r.change("-wait")
	got := r.c.EnqueueMany(t.Context(), []Request{{Kind: "k", JobOptions: JobOptions{WaitReplicas: 1}}, {Kind: "k"}})
	if err := got[0].Err; !errors.Is(err, ErrUnconfirmed) || errors.Is(err, ErrRefused) || IsUnknown(err) || !strings.Contains(err.Error(), "ACL SETUSER u"+r.prefix+" +wait") {
		t.Errorf("with WaitReplicas: %v", err)
	}
	if got[1].Err != nil {
		t.Errorf("without it: %v", got[1].Err)
	}
}

// Groups need no right that the released users.acl lacks.
func TestGroupsWorkWithTheReleasedRights(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	admin, user := server.Client(t), append(leastUser(t, "pw", "*"), "-wait")
	if err := admin.Do(t.Context(), user...).Err(); err != nil {
		t.Fatal(err)
	}
	rdb, err := Connect("redis://kelpie:pw@" + server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = rdb.Close() })
	if broken := runGroupModel(t, rdb, modeMixed, 0); broken != "" {
		t.Error(broken)
	}
	if refused := admin.Do(t.Context(), "acl", "log").Val(); fmt.Sprint(refused) != "[]" {
		t.Errorf("Redis refused %v", refused)
	}
}

// noClock replaces TIME in scripts with a command that Redis does not allow there.
type noClock struct{ noHook }

func (noClock) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			if cmd.Name() == "eval" {
				cmd.Args()[1] = strings.ReplaceAll(cmd.Args()[1].(string), "TIME", "MULTI")
			}
		}
		return next(ctx, cmds)
	}
}

func TestTheCheckOfRightsFindsARedisWithoutTimeInScripts(t *testing.T) {
	t.Parallel()
	r := restrict(t, redistest.Dedicated(t))
	r.c.store.Redis.AddHook(noClock{})
	if err := r.c.store.CheckRights(t.Context()); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "TIME in scripts") {
		t.Errorf("got %v", err)
	}
}

// The rights that a node asks for, and that for WaitReplicas, are those in the document.
func TestTheDocumentAndTheProgramNameTheSameRights(t *testing.T) {
	t.Parallel()
	var listed []string
	for _, w := range leastUser(t, "pw", "p") {
		if command, ok := strings.CutPrefix(w.(string), "+"); ok {
			listed = append(listed, command)
		}
	}
	want := slices.Sorted(slices.Values(slices.Concat(store.Commands(), store.OptionalCommands(), []string{"publish", "wait"})))
	if !slices.Equal(listed, want) {
		t.Errorf("deploy/users.acl allows\n%v\nand nodes use\n%v", listed, want)
	}
}

// Every command in a script stands among the rights: it may be on a path that no
// test takes.
func TestTheScriptsUseNothingElse(t *testing.T) {
	t.Parallel()
	for name := range scriptCommands(t) {
		if !slices.Contains(store.Commands(), name) {
			t.Errorf("a script uses %s, and rights.go does not ask for it", strings.ToUpper(name))
		}
	}
}

// Every command that Go code sends by itself stands among the rights too, but for
// those that the document has apart.
func TestTheProgramSendsNothingElse(t *testing.T) {
	t.Parallel()
	alias := map[string]string{"zrangewithscores": "zrange", "zaddlt": "zadd", "zaddgt": "zadd", "zaddxx": "zadd", "memoryusage": "memory|usage", "hrandfieldwithvalues": "hrandfield"}
	notSent := []string{"do", "process", "exec"}
	apart := []string{"configget", "scan"} // kelpie bench alone scans, see docs/evidence/bench.md
	const commands = "../cmd/kelpie/internal/"
	sent := 0
	for _, dir := range []string{".", "../internal/store", "../lock", "../sweeper", "../node", commands + "connect", commands + "jobs", commands + "clusterctl", commands + "doctor", commands + "labs"} {
		files, err := filepath.Glob(dir + "/*.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files: %v", dir, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, m := range commandInGo.FindAllStringSubmatch(string(text), -1) {
				name := strings.ToLower(m[1])
				name = cmp.Or(alias[name], name)
				sent++
				if !slices.Contains(store.Commands(), name) && !slices.Contains(store.OptionalCommands(), name) && !slices.Contains(notSent, name) && !slices.Contains(apart, name) {
					t.Errorf("%s sends %s, and rights.go does not ask for it", file, strings.ToUpper(name))
				}
			}
		}
	}
	if sent < 50 {
		t.Fatalf("found only %d commands", sent)
	}
}

var commandInGo = regexp.MustCompile(`\b(?:rdb|RDB|Redis|pipe|lua|Lua)\.([A-Z]\w+)\(ctx`)

var commandInScript = regexp.MustCompile(`(?:call|many)\('([A-Z]+)'`)

// scriptCommands are the commands that the scripts in lua/ use.
func scriptCommands(t *testing.T) map[string]bool {
	t.Helper()
	used := map[string]bool{}
	for _, script := range store.AllScripts() {
		for _, m := range commandInScript.FindAllStringSubmatch(script.Text(), -1) {
			used[strings.ToLower(m[1])] = true
		}
	}
	if len(used) < 20 {
		t.Fatalf("read only %v", used)
	}
	return used
}

// A right that is missing shows in the middle of a script, after its first
// writes: the result is not known then, since half of it is there. Where the
// repeat finds that the command counts, it is known after all.
func TestARightThatAScriptLacksLeavesItsResultUnknown(t *testing.T) {
	t.Parallel() // on redis-server only: see lacks["config"]
	r := restrict(t, redistest.Dedicated(t))
	enqueue := func() error {
		_, err := r.c.Enqueue(t.Context(), Request{Kind: "k", JobOptions: JobOptions{Queue: q}})
		return err
	}
	bodies := func() int64 { return r.admin.HLen(t.Context(), r.prefix+":{"+q+"}:jobs").Val() }
	r.change("-rpush")
	if err := enqueue(); !errors.Is(err, ErrRefused) || !IsUnknown(err) || bodies() != 1 {
		t.Errorf("%v, %d bodies; want it refused in the middle, with an unknown result", err, bodies())
	}
	r.change("+rpush", "-lpush")
	*field[time.Duration](r.c.sender, "patience") = 30 * time.Second // a slow first try must leave time for the repeat
	if err := enqueue(); err != nil || bodies() != 2 {
		t.Errorf("%v, %d bodies; want the repeat to find it", err, bodies())
	}
	r.change("+lpush", "-evalsha")
	if err := enqueue(); !errors.Is(err, ErrRefused) || IsUnknown(err) || bodies() != 2 {
		t.Errorf("%v, %d bodies; want it refused before anything was done", err, bodies())
	}
}

// noHook is a hook of go-redis that changes nothing. A hook that embeds it needs only the methods that it changes.
type noHook struct{}

func (noHook) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (noHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }
func (noHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
