package queue

import (
	"encoding"

	"github.com/kelpiehq/kelpie/internal/store"

	"bytes"
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

// tap sits in a test's connection to Redis. It gives Redis a clock that stands
// still until the test moves it, cuts protections out of scripts, and keeps what
// was sent so that a late copy of it can be sent again. Redis and the program
// see nothing of it.
type tap struct {
	clock string // key that holds the time in µs

	mu     sync.Mutex
	now    time.Time // zero: Redis's own clock
	shas   map[string]string
	texts  map[string]string
	keep   bool
	copies []copied
	calls  atomic.Int64
}

// copied is a command as it went to Redis.
type copied struct {
	script string
	keys   []string
	args   []any
	cmd    redis.Cmder // as it was answered
}

// newTap changes every script in the way that edit says; nil leaves them.
func newTap(clock string, edit map[string]func(string) string) *tap {
	p := &tap{clock: clock, shas: map[string]string{}, texts: map[string]string{}}
	for _, s := range store.AllScripts() {
		text := s.Text()
		if f := edit[s.Name]; f != nil {
			if text = f(text); text == s.Text() {
				panic("nothing of " + s.Name + ".lua was changed")
			}
		}
		timed := strings.Replace(text, "local now = call('TIME')", fmt.Sprintf(
			"%s\nlocal now = set and {string.sub(set, 1, -7), string.match(set, '0*(%%d+)', -6)} or call('TIME')", p.readClock()), 1)
		if timed == text {
			panic("the prelude reads TIME in another way than this test knows")
		}
		p.replace(s, timed)
	}
	return p
}

func (p *tap) replace(s *store.Script, text string) {
	sum := sha1.Sum([]byte(text))
	p.shas[s.Lua().Hash()], p.texts[s.Text()] = hex.EncodeToString(sum[:]), text
}

// forgetScripts gives each script a hash that Redis does not know. SCRIPT FLUSH would
// also hit the other tests on the server. No command may be in flight.
func (p *tap) forgetScripts() {
	for _, s := range store.AllScripts() {
		p.replace(s, p.texts[s.Text()]+"\n")
	}
}

func (p *tap) DialHook(next redis.DialHook) redis.DialHook { return next }

func (p *tap) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if isPush(cmd) {
			// A busy machine reaches directTimeout, and then this job and the next take the long
			// path. The tests of that limit are in package sender.
			ctx = context.WithoutCancel(ctx)
		}
		p.change(cmd)
		err := next(ctx, cmd)
		p.tellTime(cmd)
		return err
	}
}

// isPush reports whether a command calls push.lua, by its hash or with its text.
func isPush(cmd redis.Cmder) bool {
	args := cmd.Args()
	return strings.HasPrefix(cmd.Name(), "eval") && (args[1] == store.PushScript.Lua().Hash() || args[1] == store.PushScript.Text())
}

func (p *tap) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			p.change(cmd)
		}
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			p.tellTime(cmd)
		}
		return err
	}
}

// change puts the changed script in the place of the original.
func (p *tap) change(cmd redis.Cmder) {
	p.calls.Add(1)
	args := cmd.Args()
	switch cmd.Name() {
	case "evalsha":
		p.copy(cmd, args)
		if sha, ok := p.shas[args[1].(string)]; ok {
			args[1] = sha
		}
	case "eval":
		if text, ok := p.texts[args[1].(string)]; ok {
			args[1] = text
		}
		p.answeredBy(cmd)
	case "script":
		if text, ok := p.texts[fmt.Sprint(args[len(args)-1])]; ok {
			args[len(args)-1] = text
		}
	}
}

// copy keeps a command with the original hash.
func (p *tap) copy(cmd redis.Cmder, args []any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.keep {
		return
	}
	for _, s := range store.AllScripts() {
		if s.Lua().Hash() == args[1] {
			c := copied{script: s.Name, cmd: cmd}
			keys := args[2].(int)
			for _, k := range args[3 : 3+keys] {
				c.keys = append(c.keys, fmt.Sprint(k))
			}
			for _, a := range args[3+keys:] {
				c.args = append(c.args, frozen(a))
			}
			p.copies = append(p.copies, c)
		}
	}
}

// frozen is what an argument says now: the memory behind it has other uses later.
func frozen(arg any) any {
	switch v := arg.(type) {
	case *string:
		return *v
	case encoding.BinaryMarshaler: // a payload
		payload, _ := v.MarshalBinary()
		return bytes.Clone(payload)
	}
	return arg
}

// answeredBy: the text is sent again for the last command, which Redis did not know.
func (p *tap) answeredBy(cmd redis.Cmder) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.keep && len(p.copies) > 0 {
		p.copies[len(p.copies)-1].cmd = cmd
	}
}

// again sends a late copy.
func (p *tap) again(t testing.TB, rdb redis.Scripter, c copied) store.Reply {
	t.Helper()
	for _, s := range store.AllScripts() {
		if s.Name == c.script {
			r, err := s.Run(context.Background(), rdb, c.keys, c.args)
			if err != nil {
				t.Fatalf("late copy of %s: %v", c.script, err)
			}
			return r
		}
	}
	t.Fatalf("no script %s", c.script)
	return nil
}

// last returns the last command of a script.
func (p *tap) last(t testing.TB, script string) copied {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.copies) - 1; i >= 0; i-- {
		if p.copies[i].script == script {
			return p.copies[i]
		}
	}
	t.Fatalf("no %s was sent", script)
	return copied{}
}

func (p *tap) tellTime(cmd redis.Cmder) {
	if c, ok := cmd.(*redis.TimeCmd); ok && c.Err() == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.now.IsZero() {
			c.SetVal(p.now)
		}
	}
}

// set stops Redis's clock at t; the zero time lets it run.
func (p *tap) set(ctx context.Context, rdb redis.UniversalClient, t time.Time) error {
	p.mu.Lock()
	p.now = t
	p.mu.Unlock()
	var err error
	for _, key := range p.clockKeys() {
		if t.IsZero() {
			err = cmp.Or(err, rdb.Del(ctx, key).Err())
		} else {
			err = cmp.Or(err, rdb.Set(ctx, key, t.UnixMicro(), 0).Err())
		}
	}
	return err
}

// clockKeys has a key on each master.
func (p *tap) clockKeys() []string {
	if redistest.OnCluster() {
		return []string{"{a}" + p.clock, "{b}" + p.clock, "{c}" + p.clock}
	}
	return []string{p.clock}
}

// readClock is Lua that reads the key which this server has.
func (p *tap) readClock() string {
	if !redistest.OnCluster() {
		return "local set = call('GET', '" + p.clock + "')"
	}
	return "local set for _, key in ipairs({'" + strings.Join(p.clockKeys(), "', '") + "'}) do " +
		"local v = redis.pcall('GET', key) if type(v) == 'string' then set = v end end"
}
