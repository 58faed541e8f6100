package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A limit of a queue can come from two sides. An app declares it in its code or configuration, and an operator can
// override it by hand. Suppose that the app declares a rate of 50/s, and an operator lowers it to 10/s during an
// incident. The next deploy must not undo her change. So Redis stores the declared value beside the value in
// effect, and a new declaration changes the value in effect only if that is not overridden. Package limits decides
// what the nodes declare.

// DeclaredLimit is a setting of a queue that an app declares, together with the value that is in effect. The two
// values differ if an operator has overridden the setting. If the app removes its declaration and the override
// remains, the setting is still reported as a DeclaredLimit. Values are formatted as users write them, such as 100
// or 50/s.
type DeclaredLimit struct {
	Setting   string // the name: limit, rate, group_active, group_rate, capacity, dead_limit or retention
	App       string // the app that declares the setting, or "" if the declaration was removed
	Declared  string // the value that would apply without an override
	Effective string // the value that applies now
}

// Overridden reports whether the value in effect differs from the declared value.
func (d DeclaredLimit) Overridden() bool { return d.Effective != d.Declared }

// DeclaredLimits returns the settings of the queue that apps declare, and the overrides that remain after an app
// has removed its declaration.
func (q QueueInfo) DeclaredLimits() (all []DeclaredLimit) {
	for line := range strings.Lines(q.declared) {
		words := append(strings.Fields(line), "", "")
		s, _ := SettingNamed(words[0]) // readSettings wrote the name
		if d := (DeclaredLimit{s.Name, words[2], s.Format(words[1]), s.Of(q)}); d.App != "" || d.Overridden() {
			all = append(all, d)
		}
	}
	return all
}

// Declaration is a change of the declared value of one setting. Old and New are values of the hash field
// that Setting.DeclaredField names. "" means that the field is missing.
type Declaration struct {
	Setting  Setting
	Old, New string
}

// Declare changes declared values of a queue, and the effective values that are not overridden. If a
// stored value differs from its Declaration.Old, Declare changes nothing and returns false.
func (c *Store) Declare(ctx context.Context, queue string, all []Declaration) (bool, error) {
	var changes []any
	for _, d := range all {
		changes = append(changes, settingDeclare, d.Setting.Name, d.New, d.Old)
	}
	now, err := c.ServerTime(ctx, queue)
	if err != nil {
		return false, Wrap("declare limits", queue, "", err)
	}
	r, err := c.Run(ctx, ConfigureScript, queue, append([]any{"d" + rand.Text()[:16], 1, now}, ConfigureArgs(changes)...)...)
	return r.Str(2) == "O", Wrap("declare limits", queue, "", err)
}

// Declarations contains the declared values of one queue, as they are stored: see Setting.DeclaredField.
type Declarations struct {
	Queue   string
	Fields  map[string]string // by the name of the setting
	Removed bool              // the queue was removed, and has had no job since
}

// Declarations reads the declared fields of some queues. It leaves out a queue that it cannot read, and
// returns the first such error. A key "meta" of the wrong type causes no error: package overview reports it.
func (c *Store) Declarations(ctx context.Context, queues []string) (all []Declarations, failed error) {
	fields := []string{"retired"}
	for _, s := range Settings {
		fields = append(fields, s.DeclaredField())
	}
	for some := range slices.Chunk(queues, QueuesAtOnce) {
		pipe, replies := c.Pipeline(), make([]*redis.SliceCmd, len(some))
		for i, q := range some {
			replies[i] = pipe.HMGet(ctx, c.Keys.Of(q, "meta"), fields...)
		}
		SendPipeline(ctx, pipe)
		for i, reply := range replies {
			if err := Wrap("read declared limits", some[i], "", reply.Err()); err != nil {
				if failed == nil && !errors.Is(err, jobdata.ErrWrongType) {
					failed = err
				}
				continue
			}
			values := Reply(reply.Val())
			d := Declarations{some[i], map[string]string{}, values.Str(0) != ""}
			for j, s := range Settings {
				d.Fields[s.Name] = values.Str(j + 1)
			}
			all = append(all, d)
		}
	}
	return all, failed
}

// DeclaredChange describes a change that made a schedule or limit agree with the declaration of the node
// Node. The other fields mean the same as in AuditEntry.
type DeclaredChange struct{ Node, What, Queue, Target, Detail string }

// RecordDeclared adds changes to the audit log. It writes at most 20 entries, and the last of them says how many
// changes were left out, so that a large configuration file cannot push all other entries out of the log.
func (c *Store) RecordDeclared(ctx context.Context, changes []DeclaredChange) error {
	const most = 20
	for i, d := range changes[:min(len(changes), most)] {
		if i == most-1 && len(changes) > most {
			d.Detail += fmt.Sprintf("; the nodes' logs have %d more", len(changes)-most)
		}
		if err := c.Record(ctx, AuditEntry{Who: "node:" + d.Node, What: d.What, Queue: d.Queue, Target: d.Target, Detail: d.Detail, IsRoutine: true}); err != nil {
			return err
		}
	}
	return nil
}

// LimitsStamp returns the stamp of an app's limits, or "" if there is none. The stamp is a hash of the limits
// that were written last: see package limits.
func (c *Store) LimitsStamp(ctx context.Context, app string) (string, error) {
	stamp, err := c.Redis.HGet(ctx, c.Keys.Shared("meta"), "limits "+app).Result()
	if IsNil(err) {
		err = nil
	}
	return stamp, WrapError("read declared limits", err)
}

// SetLimitsStamp stores the stamp of an app's limits. "" deletes it.
func (c *Store) SetLimitsStamp(ctx context.Context, app, stamp string) error {
	return WrapError("declare limits", c.Force(ctx, func(pipe Pipe) {
		if stamp == "" {
			pipe.HDel(ctx, c.Keys.Shared("meta"), "limits "+app)
		} else {
			pipe.HSet(ctx, c.Keys.Shared("meta"), "limits "+app, stamp)
		}
	}))
}
