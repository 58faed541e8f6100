package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// right is a command that nodes and administrators use, as it is asked for
// without doing anything. A key of text, where a command wants another type,
// makes it fail; a key that is not there leaves it nothing to do. Redis looks at
// the rights before either.
type right struct {
	command string
	args    []any // aText and nobody stand for keys
}

type probeKey int

const (
	aText  probeKey = iota // holds a string: the data format
	nobody                 // is never there
)

var rights = []right{
	{"blpop", []any{aText, 1}},
	{"del", []any{nobody}},
	{"eval", []any{"return 1", 0}},
	{"evalsha", []any{strings.Repeat("0", 40), 0}},
	{"exists", []any{nobody}},
	{"expire", []any{nobody, 1}},
	{"get", []any{nobody}},
	{"getrange", []any{nobody, 0, 0}},
	{"hdel", []any{aText, "f"}},
	{"hexists", []any{aText, "f"}},
	{"hget", []any{aText, "f"}},
	{"hgetall", []any{aText}},
	{"hincrby", []any{aText, "f", 0}},
	{"hkeys", []any{aText}},
	{"hlen", []any{aText}},
	{"hmget", []any{aText, "f"}},
	{"hrandfield", []any{aText}},
	{"hscan", []any{aText, 0}},
	{"hset", []any{aText, "f", "v"}},
	{"info", []any{"server"}},
	{"llen", []any{aText}},
	{"lpos", []any{aText, "v"}},
	{"lpush", []any{aText, "v"}},
	{"lrange", []any{aText, 0, 0}},
	{"lset", []any{aText, 0, "v"}},
	{"ltrim", []any{aText, 0, 0}},
	{"mget", []any{nobody}},
	{"msetnx", []any{aText, "v"}},
	{"persist", []any{nobody}},
	{"pexpire", []any{nobody, 1}},
	{"pttl", []any{nobody}},
	{"rpush", []any{aText, "v"}},
	{"sadd", []any{aText, "m"}},
	{"scard", []any{aText}},
	{"set", []any{nobody, "v", "xx"}},
	{"setnx", []any{aText, FormatVersion}},
	{"sismember", []any{aText, "m"}},
	{"smembers", []any{aText}},
	{"smismember", []any{aText, "m"}},
	{"srandmember", []any{aText}},
	{"srem", []any{aText, "m"}},
	{"time", nil},
	{"type", []any{nobody}},
	{"unlink", []any{nobody}},
	{"zadd", []any{aText, 1, "m"}},
	{"zcard", []any{aText}},
	{"zcount", []any{aText, 0, 0}},
	{"zrandmember", []any{aText}},
	{"zrange", []any{aText, 0, 0}},
	{"zrangebyscore", []any{aText, 0, 0}},
	{"zrank", []any{aText, "m"}},
	{"zrem", []any{aText, "m"}},
	{"zscore", []any{aText, "m"}},
	{"multi", nil}, // with nothing in it, executed by the next one
	{"exec", nil},
}

// OptionalCommand is the one command that a node can work without, in ACL SETUSER syntax.
const OptionalCommand = "memory|usage"

// CheckOptional checks that the Redis user may run OptionalCommand. If not, it returns
// ErrRefused with the affected feature and the command that grants the permission.
func (c *Store) CheckOptional(ctx context.Context) error {
	switch err := c.Redis.Do(checking(ctx), "memory", "usage", c.Keys.Of(DefaultQueue, "absent")).Err(); {
	case err == nil || IsNil(err):
	case !isAnswer(err):
		return Wrap("check rights", "", "", err)
	case lacksCommand(err):
		const feature = `"kelpie queues" needs to show the memory usage of each queue`
		return Wrap("check rights", "", "", fmt.Errorf("%w: its user lacks optional rights, which %s: ACL SETUSER %s +%s",
			ErrRefused, feature, c.user(), OptionalCommand))
	}
	return nil
}

// CheckRights asks, in one round trip that changes nothing, whether the user of
// this connection may run every command that a node and its administration use,
// and may write the keys of the job space. ErrRefused: the sentence names what
// is missing, as ACL SETUSER takes it. ErrBusy: Redis cannot tell now. Without it a right that is missing would
// show only where a script needs it first, perhaps in its middle. The key with
// the data format is written if there is none.
func (c *Store) CheckRights(ctx context.Context) error {
	ctx = checking(ctx)
	text, absent := c.Keys.Shared("format"), c.Keys.Of(DefaultQueue, "absent")
	pipe := c.Redis.Pipeline()
	pipe.SetNX(ctx, text, FormatVersion, 0)
	commands := make([]*redis.Cmd, len(rights))
	for i, r := range rights {
		commands[i] = pipe.Do(ctx, r.words(text, absent)...)
	}
	if _, err := pipe.Exec(ctx); err != nil && !isAnswer(err) {
		return Wrap("check rights", "", "", err)
	}
	var lacks []string
	keys := false
	for i, cmd := range commands {
		err := cmd.Err()
		switch kind, _ := Explain(err); {
		case err == nil || IsNil(err):
		case !isAnswer(err):
			return Wrap("check rights", "", "", err)
		case lacksCommand(err):
			lacks = append(lacks, "+"+rights[i].command)
		case strings.Contains(err.Error(), "NOPERM"): // the command is allowed, but the key is not
			keys = true
		case kind == ErrRefused, kind == ErrBusy:
			return Wrap("check rights", "", "", err)
		}
	}
	if keys {
		lacks = append(lacks, "~"+c.Keys.Prefix+":*")
	}
	if len(lacks) == 0 {
		return nil
	}
	return Wrap("check rights", "", "", fmt.Errorf("%w: its user lacks what nodes need: ACL SETUSER %s %s", ErrRefused, c.user(), strings.Join(lacks, " ")))
}

// words is the command as it is sent.
func (r right) words(text, absent string) []any {
	words := append([]any{r.command}, r.args...)
	for i, w := range words {
		switch w {
		case aText:
			words[i] = text
		case nobody:
			words[i] = absent
		}
	}
	return words
}

// user is who this client logs in as.
func (c *Store) user() string {
	if has, ok := c.Redis.(interface{ Options() *redis.Options }); ok {
		return cmp.Or(has.Options().Username, "default")
	}
	return "default"
}

func isAnswer(err error) bool { return errors.As(err, new(redis.Error)) }

// lacksCommand and lacksKey read the words of Redis 6.2 to 8 and of Valkey.
func lacksCommand(err error) bool {
	return strings.Contains(err.Error(), "NOPERM") && strings.Contains(err.Error(), "run the '")
}

// Commands lists what the user of a node must be allowed, sorted.
func Commands() []string {
	var names []string
	for _, r := range rights {
		names = append(names, r.command)
	}
	slices.Sort(names)
	return names
}

// ExplainRefusal adds to the error of an optional command how it is allowed.
func (c *Store) ExplainRefusal(err error, command string) error {
	if isAnswer(err) && lacksCommand(err) {
		return fmt.Errorf("%w: its user lacks an optional right: ACL SETUSER %s +%s", ErrRefused, c.user(), command)
	}
	return err
}
