package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// An operator can restrict the Redis user of Kelpie with an ACL. If that user lacks a command, a script stops
// halfway, and Redis does not undo the writes that the script has already made. So a node that starts, and "kelpie
// doctor", try each command that Kelpie needs in a harmless form. The error names the missing permissions as an ACL
// SETUSER command that the operator can copy.

// right is a harmless call (a probe) that shows whether the Redis user may run a command that nodes and
// administrators need. The probe uses a key of the wrong type, so that the command fails, or a missing key, so that
// the command does nothing. Redis checks the permissions before it looks at the key.
//
// A probe has the form of the real calls, because a managed service may refuse one form and allow another. For
// example, ElastiCache Serverless refuses a script without a key.
type right struct {
	command string
	args    []any // stringKey and missingKey are placeholders
}

type probeKey int

const (
	stringKey  probeKey = iota // stands for the shared key "format", which contains a string
	missingKey                 // stands for a key that never exists
)

var rights = []right{
	{"blpop", []any{stringKey, "0.01"}}, // it blocks if a full Redis has refused to create the key
	{"del", []any{missingKey}},
	{"eval", []any{"return 1", 1, missingKey}},
	{"evalsha", []any{strings.Repeat("0", 40), 1, missingKey}},
	{"exists", []any{missingKey}},
	{"expire", []any{missingKey, 1}},
	{"get", []any{missingKey}},
	{"getrange", []any{missingKey, 0, 0}},
	{"hdel", []any{stringKey, "f"}},
	{"hexists", []any{stringKey, "f"}},
	{"hget", []any{stringKey, "f"}},
	{"hgetall", []any{stringKey}},
	{"hincrby", []any{stringKey, "f", 0}},
	{"hkeys", []any{stringKey}},
	{"hlen", []any{stringKey}},
	{"hmget", []any{stringKey, "f"}},
	{"hrandfield", []any{stringKey}},
	{"hscan", []any{stringKey, 0}},
	{"hset", []any{stringKey, "f", "v"}},
	{"info", []any{"server"}},
	{"llen", []any{stringKey}},
	{"lpos", []any{stringKey, "v"}},
	{"lpush", []any{stringKey, "v"}},
	{"lrange", []any{stringKey, 0, 0}},
	{"lset", []any{stringKey, 0, "v"}},
	{"ltrim", []any{stringKey, 0, 0}},
	{"mget", []any{missingKey}},
	{"msetnx", []any{stringKey, "v"}},
	{"persist", []any{missingKey}},
	{"pexpire", []any{missingKey, 1}},
	{"pttl", []any{missingKey}},
	{"rpush", []any{stringKey, "v"}},
	{"sadd", []any{stringKey, "m"}},
	{"scard", []any{stringKey}},
	{"set", []any{missingKey, "v", "xx"}},
	{"setnx", []any{stringKey, jobdata.FormatVersion}},
	{"sismember", []any{stringKey, "m"}},
	{"smembers", []any{stringKey}},
	{"smismember", []any{stringKey, "m"}},
	{"srandmember", []any{stringKey}},
	{"srem", []any{stringKey, "m"}},
	{"time", nil},
	{"type", []any{missingKey}},
	{"unlink", []any{missingKey}},
	{"zadd", []any{stringKey, 1, "m"}},
	{"zcard", []any{stringKey}},
	{"zcount", []any{stringKey, 0, 0}},
	{"zrandmember", []any{stringKey}},
	{"zrange", []any{stringKey, 0, 0}},
	{"zrangebyscore", []any{stringKey, 0, 0}},
	{"zrank", []any{stringKey, "m"}},
	{"zrem", []any{stringKey, "m"}},
	{"zscore", []any{stringKey, "m"}},
	{"multi", nil}, // an empty transaction
	{"exec", nil},
}

// Probes returns a sample call of each command that nodes need, for use with ACL DRYRUN. It includes
// PUBLISH and WAIT, which nodes need where replicas must confirm their writes.
func Probes(prefix string) [][]any {
	keys := Keys{prefix}
	all := [][]any{{"publish", "kelpie", ""}, {"wait", 0, 1}}
	for _, r := range rights {
		all = append(all, r.words(keys.Shared("format"), keys.Of(jobdata.DefaultQueue, "absent")))
	}
	return all
}

// OptionalCommand is MEMORY USAGE in ACL SETUSER syntax. It measures the memory of queues. A node can
// work without it.
const OptionalCommand = "memory|usage"

// feature is something that a node can work without, together with the commands that it needs.
type feature struct {
	needs  string // what the commands are needed for; in the error it follows the words "rights, which"
	rights []right
}

var (
	measuring = feature{`"kelpie queues" needs to show the memory usage of each queue`, []right{{OptionalCommand, []any{missingKey}}}}
	streaming = feature{"Kelpie needs to announce the ends of jobs", []right{
		{"xadd", []any{missingKey, "nomkstream", "0-0", "f", "v"}},
		{"xread", []any{"streams", missingKey, "0-0"}},
		{"xtrim", []any{missingKey, "maxlen", 0}},
	}}
)

// OptionalCommands returns the commands that a node can work without.
func OptionalCommands() (names []string) {
	for _, r := range slices.Concat(measuring.rights, streaming.rights) {
		names = append(names, r.command)
	}
	return names
}

// CheckOptional checks that the Redis user may run OptionalCommands. If not, it returns
// ErrRefused with the affected features and the command that grants the permissions.
func (c *Store) CheckOptional(ctx context.Context) error {
	return c.checkFeatures(ctx, measuring, streaming)
}

// CheckStreams is like CheckOptional, but checks only the stream commands that announce ended jobs (see End).
func (c *Store) CheckStreams(ctx context.Context) error { return c.checkFeatures(ctx, streaming) }

func (c *Store) checkFeatures(ctx context.Context, features ...feature) error {
	if c.Cluster != nil {
		return c.checkMasters(ctx, func(m *Store, ctx context.Context) error { return m.checkFeatures(ctx, features...) })
	}
	var needs, lacks []string
	for _, f := range features {
		for _, r := range f.rights {
			switch err := c.Redis.Do(checking(ctx), r.words("", c.Keys.Of(jobdata.DefaultQueue, "absent"))...).Err(); {
			case err == nil || IsNil(err):
			case !isAnswer(err):
				return Wrap("check rights", "", "", err)
			case lacksCommand(err):
				needs, lacks = append(needs, f.needs), append(lacks, "+"+r.command)
			}
		}
	}
	if len(lacks) == 0 {
		return nil
	}
	return Wrap("check rights", "", "", fmt.Errorf("%w: its user lacks optional rights, which %s: ACL SETUSER %s %s",
		jobdata.ErrRefused, strings.Join(slices.Compact(needs), ", and which "), c.user(), strings.Join(lacks, " ")))
}

// CheckRights checks in one round trip that the Redis user may run the commands that nodes and administrators
// need, and may write the keys of the namespace. Package sentinel checks PUBLISH and WAIT by itself.
// The only write of CheckRights creates the key "format" if that key is missing.
//
// If permissions are missing, it returns an ErrRefused that lists them in ACL SETUSER syntax. After ErrBusy, the
// caller should try again later. CheckRights also recognizes two sorts of servers on which no permission helps: see
// ErrScriptTime and ErrShards.
func (c *Store) CheckRights(ctx context.Context) error {
	if c.Cluster != nil { // each server has its own users, and checks rights before it redirects
		return c.checkMasters(ctx, (*Store).CheckRights)
	}
	ctx = sentinel.Unconfirmed(checking(ctx))
	text, absent := c.Keys.Shared("format"), c.Keys.Of(jobdata.DefaultQueue, "absent")
	pipe := c.Pipeline()
	pipe.SetNX(ctx, text, jobdata.FormatVersion, 0)
	commands := make([]*redis.Cmd, len(rights))
	for i, r := range rights {
		commands[i] = pipe.Do(ctx, r.words(text, absent)...)
	}
	plain := pipe.Eval(ctx, "return 1", []string{absent})
	clock := pipe.Eval(ctx, "return redis.call('TIME')", []string{absent})
	var acrossSlots *redis.Cmd
	if !c.isMaster { // without a cluster address, a node waits for keys of several hash slots with one BLPOP
		acrossSlots = pipe.Do(ctx, "blpop", text, absent, "0.01")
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
		case kind == jobdata.ErrRefused, kind == jobdata.ErrBusy:
			return Wrap("check rights", "", "", err)
		}
	}
	if keys {
		lacks = append(lacks, "~"+c.Keys.Prefix+":*")
	}
	if len(lacks) > 0 {
		return Wrap("check rights", "", "", fmt.Errorf("%w: its user lacks permissions that nodes need: ACL SETUSER %s %s", jobdata.ErrRefused, c.user(), strings.Join(lacks, " ")))
	}
	if acrossSlots != nil {
		if kind, _ := Explain(acrossSlots.Err()); kind == ErrShards {
			return Wrap("check rights", "", "", acrossSlots.Err())
		}
	}
	return Wrap("check rights", "", "", explainScripts(plain.Err(), clock.Err()))
}

// explainScripts returns the error to report after two test scripts, which differ only in that the second one reads
// the clock. It returns ErrScriptTime only if the first script has succeeded, because otherwise the command TIME is
// not the cause.
func explainScripts(plain, clock error) error {
	err := cmp.Or(plain, clock)
	kind, _ := Explain(err)
	switch {
	case !isAnswer(err):
		return err
	// another master stores the key, and the scripts are checked there
	case kind == jobdata.ErrCluster, redis.HasErrorPrefix(err, "ASK "):
		return nil
	case plain != nil, kind != nil && kind != jobdata.ErrRefused:
		return err
	}
	return fmt.Errorf("%w: %v", ErrScriptTime, err)
}

// words returns the command with real keys in place of the placeholders.
func (r right) words(text, absent string) []any {
	var words []any
	for w := range strings.SplitSeq(r.command, "|") {
		words = append(words, w)
	}
	words = append(words, r.args...)
	for i, w := range words {
		switch w {
		case stringKey:
			words[i] = text
		case missingKey:
			words[i] = absent
		}
	}
	return words
}

// user returns the name of the Redis user.
func (c *Store) user() string {
	if has, ok := c.Redis.(interface{ Options() *redis.Options }); ok {
		return cmp.Or(has.Options().Username, "default")
	}
	return "default"
}

// isAnswer reports whether err is a reply of Redis, as opposed to a failure of the network or of the client.
func isAnswer(err error) bool { return errors.As(err, new(redis.Error)) }

// lacksCommand recognizes a forbidden command in errors of Redis 6.2 to 8 and Valkey.
func lacksCommand(err error) bool {
	return strings.Contains(err.Error(), "NOPERM") && strings.Contains(err.Error(), "run the '")
}

// Commands returns the commands that a node's Redis user needs, sorted.
func Commands() []string {
	var names []string
	for _, r := range rights {
		names = append(names, r.command)
	}
	slices.Sort(names)
	return names
}

// ExplainRefusal turns the refusal of an optional command into an error that says how to allow
// it.
func (c *Store) ExplainRefusal(err error, command string) error {
	if isAnswer(err) && lacksCommand(err) {
		return fmt.Errorf("%w: its user lacks an optional right: ACL SETUSER %s +%s", jobdata.ErrRefused, c.user(), command)
	}
	return err
}
