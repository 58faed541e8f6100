// Package releasestore records in Redis which releases of the user's programs have run lately, and which payloads
// their handlers can read.
//
// During a deploy, a node may claim a job whose payload only another release can decode. The job should then wait
// for that release instead of dying, so the node must know which other releases are running or may come back. Each
// node therefore marks its release regularly. The package also reads a sample of the stored jobs, so that a new
// release can check them before they are due. Package node/internal/releases makes these decisions.
package releasestore

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/store"
)

const (
	// RecentFor is how long a release still counts after its last node has gone, so that a rollback can bring it back.
	RecentFor = time.Hour

	keptFor      = 2 * RecentFor
	programsKept = 90 * 24 * time.Hour // how long the list of programs is kept after the last call of Mark
	maxPrograms  = 1000
)

// Store adds the calls of this package to a [store.Store].
type Store struct{ *store.Store }

// Of returns the calls of this package for the namespace of owner.
func Of(owner store.Owner) Store { return Store{store.Of(owner)} }

// Release is a program together with the queues and kinds that a node serves with it. One program can appear in
// several releases, for example if it runs both as a web server and as a worker.
type Release struct {
	Program string   `json:"program"` // a checksum of the executable
	Queues  []string `json:"queues"`
	// the JSON shape of the payload that the handler of each kind reads
	Kinds map[string]*jsonshape.Shape `json:"kinds"`
}

// Serves reports whether the release runs a kind in a queue.
func (r Release) Serves(queue, kind string) bool {
	return r.Kinds[kind] != nil && slices.Contains(r.Queues, queue)
}

// ID returns "PROGRAM-CHECKSUM", which is the same on all nodes with this release.
func (r Release) ID() string {
	return fmt.Sprintf("%s-%08x", r.Program, crc32.ChecksumIEEE(r.encode()))
}

func (r Release) encode() []byte {
	text, _ := json.Marshal(r) // plain fields cannot fail
	return text
}

// ProgramOf returns the program of an ID.
func ProgramOf(id string) string {
	program, _, _ := strings.Cut(id, "-")
	return program
}

// Mark records that a node runs a release now. former is the ID of the release that this one has replaced on the node,
// or "". Mark also works on a full Redis.
func (c Store) Mark(ctx context.Context, node string, r Release, former string) error {
	now, err := c.Now(ctx)
	if err != nil {
		return err
	}
	id, at := r.ID(), float64(now.UnixMilli())
	return store.Wrap("note the release", "", "", c.Force(ctx, func(pipe store.Pipe) {
		pipe.Set(ctx, c.Keys.Shared("release:"+id), string(r.encode()), keptFor)
		pipe.Set(ctx, c.Keys.Shared("releaseof:"+node), id+" "+former, keptFor)
		pipe.ZAdd(ctx, c.Keys.Shared("releases"), redis.Z{Score: at, Member: id})
		pipe.Expire(ctx, c.Keys.Shared("releases"), keptFor)
		pipe.ZAddNX(ctx, c.Keys.Shared("programs"), redis.Z{Score: at, Member: r.Program})
		pipe.Expire(ctx, c.Keys.Shared("programs"), programsKept)
	}))
}

// Former returns the ID of the release that a node ran before it got the given program, or "" if none is known.
func (c Store) Former(ctx context.Context, node, program string) (string, error) {
	text, err := c.Redis.Get(ctx, c.Keys.Shared("releaseof:"+node)).Result()
	if err != nil && !store.IsNil(err) {
		return "", store.Wrap("read releases", "", "", err)
	}
	last, before, _ := strings.Cut(text, " ")
	if ProgramOf(last) == program {
		return before, nil
	}
	return last, nil
}

// Recent returns the releases that have run within RecentFor, by their IDs. It does not read a release again that
// is in known, because the release of an ID never changes.
func (c Store) Recent(ctx context.Context, known map[string]Release) (map[string]Release, error) {
	now, err := c.Now(ctx)
	if err != nil {
		return nil, err
	}
	since := &redis.ZRangeBy{Min: strconv.FormatInt(now.Add(-RecentFor).UnixMilli(), 10), Max: "+inf"}
	ids, err := c.Redis.ZRangeByScore(ctx, c.Keys.Shared("releases"), since).Result()
	recent, pipe, texts := map[string]Release{}, c.Pipeline(), map[string]*redis.StringCmd{}
	for _, id := range ids {
		if r, isKnown := known[id]; isKnown {
			recent[id] = r
		} else {
			texts[id] = pipe.Get(ctx, c.Keys.Shared("release:"+id))
		}
	}
	if err == nil {
		err = store.PipelineError(pipe.Exec(ctx))
	}
	for id, text := range texts {
		var r Release
		if json.Unmarshal([]byte(text.Val()), &r) == nil { // a missing release is written again within a minute
			recent[id] = r
		}
	}
	return recent, store.Wrap("read releases", "", "", err)
}

// IsOlder reports whether "program" had its first run before the program "other" had. If so, a deploy that replaces
// "other" with "program" is a rollback.
func (c Store) IsOlder(ctx context.Context, program, other string) (bool, error) {
	pipe, key := c.Pipeline(), c.Keys.Shared("programs")
	first, otherFirst := pipe.ZScore(ctx, key, program), pipe.ZScore(ctx, key, other)
	err := store.PipelineError(pipe.Exec(ctx))
	return first.Err() == nil && first.Val() < otherFirst.Val(), store.Wrap("read releases", "", "", err)
}

// Trim forgets the releases that no longer count, and the oldest programs beyond maxPrograms. It reads the members
// before it removes them, because Kelpie's Redis user need not be allowed to remove a whole range.
func (c Store) Trim(ctx context.Context) error {
	now, err := c.Now(ctx)
	if err != nil {
		return err
	}
	pipe, releases, programs := c.Pipeline(), c.Keys.Shared("releases"), c.Keys.Shared("programs")
	old := map[string]*redis.StringSliceCmd{
		releases: pipe.ZRangeByScore(ctx, releases, &redis.ZRangeBy{Min: "-inf", Max: strconv.FormatInt(now.Add(-keptFor).UnixMilli(), 10)}),
		programs: pipe.ZRange(ctx, programs, 0, -maxPrograms-1),
	}
	err = store.PipelineError(pipe.Exec(ctx))
	for key, members := range old {
		if err == nil && len(members.Val()) > 0 {
			err = c.Redis.ZRem(ctx, key, members.Val()).Err()
		}
	}
	return store.Wrap("forget releases", "", "", err)
}
