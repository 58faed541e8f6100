// Package releases keeps a deploy of the user's program from losing jobs whose payload has changed.
//
// Suppose that release 2 of a service changes the field customer from a string to an object. During the rolling
// restart, each release claims jobs that only the other release can read. This package does three things about that:
//
//   - A job that a worker cannot read goes back to its queue, as long as another release may come for it: see putoff.go.
//   - One node of each release decodes a sample of the stored jobs, so that a job which is due next week does not
//     fail only then: see check.go.
//   - The node's description lists both sorts of jobs, for "kelpie top". It also says whether the node's former
//     release could read them, which stops a rollout.
//
// Releases are told apart by a checksum of the executable, so the user has to declare nothing.
package releases

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/releasestore"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/putoff"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

const (
	// the time between two rounds, each of which records in Redis that the node runs its release
	markEvery    = time.Minute
	retryAfter   = 2 * time.Second // the pause after a round that has failed
	roundTimeout = time.Minute
	maxReported  = 20
)

// Reader is how a handler reads the payloads of its kind.
type Reader struct {
	Type *jsonshape.Type
	Read func(*jobrun.Claim) error // decodes the payload, and runs nothing
}

// Env is what a Keeper needs of its node.
type Env struct {
	Node   string // the name of the node
	Queues []string
	Redis  *conns.Set
	Log    zerolog.Logger

	// Program returns the identity of the node's program. It is nil if the node has no release of its own, as in the
	// command kelpie, whose payloads stay readable from one release to the next.
	Program func() string

	IsForTests bool // the node serves a test kit, so no job of a pull worker waits for a deploy
}

// Keeper does the work of the package for one node. It is safe for concurrent use.
type Keeper struct {
	env    Env
	store  releasestore.Store
	recent atomic.Pointer[recentReleases]

	mu         sync.Mutex
	readers    map[string]Reader // by kind; AddReader replaces the map and never changes it
	id         string            // the ID of the node's release; "" before the first round
	former     *former
	hasChecked bool
	stored     []nodestore.UnreadableJobsInfo // what the last check has found
	putOff     map[putoff.Key]*putOffJobs
}

// former is the release that the node ran before its present release. A node that was rolled back has none.
type former struct {
	releasestore.Release
	id string
}

// New returns a keeper without kinds. It needs Connect before the node's first job.
func New() *Keeper { return &Keeper{putOff: map[putoff.Key]*putOffJobs{}} }

// Connect gives the keeper access to its node and to Redis. It does no I/O.
func (k *Keeper) Connect(env Env) { k.env, k.store = env, releasestore.Of(env.Redis.Data) }

// AddReader records how the handler of a kind decodes its payloads.
func (k *Keeper) AddReader(kind string, r Reader) {
	k.mu.Lock()
	defer k.mu.Unlock()
	readers := map[string]Reader{kind: r}
	maps.Copy(readers, k.readers)
	k.readers = readers
}

// Executable returns a checksum of the running program. A program that cannot read itself gets the checksum of
// nothing, and so counts as one release for ever.
var Executable = sync.OnceValue(func() string {
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	path, _ := os.Executable() // without a path, Open fails
	if f, err := os.Open(path); err == nil {
		_, _ = io.Copy(sum, f)
		_ = f.Close()
	}
	return fmt.Sprintf("%08x", sum.Sum32())
})

// Start records the node's release in Redis and checks the stored jobs. It does both in the background, so that
// neither delays the node's start.
func (k *Keeper) Start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if k.env.Program != nil {
		running.Go(func() { k.run(ctx) })
	}
	return func() { cancel(); running.Wait() }
}

func (k *Keeper) run(ctx context.Context) {
	r := rounds{Keeper: k, began: time.Now()}
	for pause := time.Duration(0); waits.Sleep(ctx, pause); {
		var err error
		if pause, err = r.next(ctx); err != nil && ctx.Err() == nil {
			k.env.Redis.Warn("check the stored jobs for this release", err)
			pause = retryAfter
		}
	}
}

// rounds holds the state of the loop in Keeper.run. Each round records the release, and checks the stored jobs if
// that is due.
type rounds struct {
	*Keeper
	began    time.Time
	hasBegun bool
	formerID string
}

// next does one round, and returns the time until the next one.
func (r *rounds) next(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	own, readers := r.own()
	if !r.hasBegun {
		if err := r.begin(ctx, own); err != nil {
			return 0, err
		}
	} else if err := r.store.Mark(ctx, r.env.Node, own, r.formerID); err != nil {
		return 0, err
	}
	return r.checkIfDue(ctx, own, readers)
}

// own returns the node's release. It changes if a handler is added after the start.
func (k *Keeper) own() (releasestore.Release, map[string]Reader) {
	own := releasestore.Release{Program: k.env.Program(), Queues: slices.Sorted(slices.Values(k.env.Queues)), Kinds: map[string]*jsonshape.Shape{}}
	k.mu.Lock()
	defer k.mu.Unlock()
	for kind, r := range k.readers {
		own.Kinds[kind] = r.Type.Shape
	}
	k.id = own.ID()
	return own, k.readers
}

// begin records the node's release, and finds out which release it has replaced.
func (r *rounds) begin(ctx context.Context, own releasestore.Release) (err error) {
	if r.formerID, err = r.store.Former(ctx, r.env.Node, own.Program); err != nil {
		return err
	}
	if err := r.store.Mark(ctx, r.env.Node, own, r.formerID); err != nil {
		return err
	}
	if r.formerID != "" {
		isRollback, err := r.store.IsOlder(ctx, own.Program, releasestore.ProgramOf(r.formerID))
		recent, recentErr := r.recentReleases(ctx)
		if err = cmp.Or(err, recentErr); err != nil {
			return err
		}
		if release, isRecent := recent[r.formerID]; isRecent && !isRollback {
			r.mu.Lock()
			r.former = &former{release, r.formerID}
			r.mu.Unlock()
		}
	}
	r.hasBegun = true
	return r.store.Trim(ctx)
}

// recentReleases caches the releases that Redis lists as recently running.
type recentReleases struct {
	byID   map[string]releasestore.Release
	readAt time.Time
}

// recentReleases returns the releases of the last hour. A flood of unreadable jobs asks Redis only once a second.
func (k *Keeper) recentReleases(ctx context.Context) (map[string]releasestore.Release, error) {
	last := cmp.Or(k.recent.Load(), &recentReleases{})
	if time.Since(last.readAt) < time.Second {
		return last.byID, nil
	}
	byID, err := k.store.Recent(ctx, last.byID)
	if err == nil {
		k.recent.Store(&recentReleases{byID, time.Now()})
	}
	return byID, err
}

// Describe adds the release and the unreadable jobs to the node's description. Jobs that stop a rollout come first.
func (k *Keeper) Describe(n *nodestore.NodeInfo) {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := append(k.putOffInfos(), k.stored...)
	rank := func(u nodestore.UnreadableJobsInfo) int { return slices.Index([]bool{u.IsNew, true}, true) }
	slices.SortStableFunc(all, func(a, b nodestore.UnreadableJobsInfo) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Kind, b.Kind))
	})
	n.Release, n.HasCheckedJobs, n.Unreadable = k.id, k.hasChecked, all[:min(len(all), maxReported)]
}

// isNew reports whether the node's former release could read a job which the node's handler cannot, so that the
// deploy has caused the problem. The caller holds mu.
func (k *Keeper) isNew(c *jobrun.Claim) bool {
	reader, hasReader := k.readers[c.Kind]
	if k.former == nil || !k.former.Serves(c.Queue, c.Kind) || !hasReader {
		return false
	}
	return reader.Type.Shape.CouldRead(k.former.Kinds[c.Kind], jobrun.TypeMarkOf(c), c.Payload)
}
