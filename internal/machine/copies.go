package machine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// After a power cut, the files of the former master may lack writes that a replica still has. So before it serves
// again, the master compares its copy of the data with the copies of both replicas (rule 5 in machine.go). The
// keeper of each replica reads its own files, and publishes a description of them as a "post" (see sentinels.go).
//
// The decisions are here: judge says whether the former master may start, and rank says which replica should take
// over if it may not. Where no comparison is possible, a machine saves its files in a folder kept-* before they can
// be overwritten, so that an operator can still recover them.

const (
	waitForCopies = time.Minute      // how long a former master waits for the replicas' descriptions
	waitForOther  = 15 * time.Second // how long a replica waits for the other replica's description
	waitForReader = 10 * time.Minute // replaces waitForCopies while a keeper is still reading its files
)

// verdict is the result of judge.
type verdict struct {
	waits    health.Wait // why the master must wait, or "" if it may serve
	unproven []string    // the replicas that may have newer data, if the master serves only because its wait is over
}

// judge decides whether a former master with the copy own may serve. If one replica is newer, it may not. If each
// replica is older, the same or damaged, it may. If nothing is known about a replica, the master waits 60 s, and
// then serves anyway. If both replicas have a tail and still cannot be compared with own, the operator must decide.
//
// replicas holds the post of each replica's keeper, which is zero if that keeper was not heard.
func judge(own *aof.Copy, replicas map[string]post, epoch int64, waited time.Duration) verdict {
	var open []string
	lacked, patience := 0, waitForCopies
	for address, r := range replicas {
		order := aof.Pending
		if r.Copy != nil {
			order = r.Copy.Compare(own, epoch)
		}
		switch {
		case order == aof.Newer:
			return verdict{waits: health.WaitsBehind}
		case order == aof.Older, order == aof.Same, r.Copy != nil && r.Copy.Damage != "":
			continue
		case order == aof.Incomparable && r.Copy.Tail != "":
			lacked++
		case r.Reading:
			patience = waitForReader
		}
		open = append(open, address)
	}
	switch {
	case lacked == len(replicas): // electing a replica would lose writes if that replica is the one with the bad disk
		return verdict{waits: health.WaitsDoubt}
	case open != nil && waited < patience:
		return verdict{waits: health.WaitsCopies}
	}
	return verdict{unproven: open}
}

// rank says how suitable a replica's copy own is for a new master, compared with the copy in the post of the other
// replica's keeper. It returns 0, no rank, for a damaged or empty copy. It also returns 0 while the comparison may
// still get a result, because an operator would choose a master by the rank.
func rank(own *aof.Copy, other post, epoch int64, waited time.Duration) health.Rank {
	if own == nil || own.Damage != "" || own.Empty {
		return 0
	}
	order := aof.Incomparable
	if c := other.Copy; c != nil && c.Damage == "" && !c.Empty {
		order = own.Compare(c, epoch)
	}
	switch {
	case order == aof.Same, order == aof.Newer:
		return health.Newest
	case order == aof.Older:
		return health.Outdated
	case order == aof.Pending, other.Reading, waited < waitForOther:
		return 0
	}
	return health.Readable
}

// successor returns the rank of this replica's copy. others are the addresses of the other two machines.
func (s survey) successor(others []string, own *aof.Copy, waited time.Duration) health.Rank {
	master, epoch := s.newest()
	i := slices.Index(others, master)
	if i < 0 {
		return 0
	}
	return rank(own, s.keepers[others[1-i]], epoch, waited)
}

// unsearched returns the tails of the other copies if own has yet to be searched for at least one of them, so that
// the caller can read its files again. Otherwise it returns nil.
func unsearched(own *aof.Copy, others []*aof.Copy) (tails []aof.Tail) {
	for _, c := range others {
		if c != nil && c.Tail != "" && c.Tail != own.Tail && !slices.Contains(tails, c.Tail) {
			tails = append(tails, c.Tail)
		}
	}
	if !slices.ContainsFunc(tails, func(t aof.Tail) bool { _, searched := own.After[t]; return !searched }) {
		return nil
	}
	return tails
}

// mayBeLost reports whether some other copy cannot be compared with own. If that copy wins, it overwrites own,
// which may have been the newer.
func mayBeLost(own *aof.Copy, others []*aof.Copy, epoch int64) bool {
	return slices.ContainsFunc(others, func(c *aof.Copy) bool {
		return c != nil && c.Damage == "" && c.Tail != "" && own.Compare(c, epoch) == aof.Incomparable
	})
}

func (h *host) otherCopies(s survey) []*aof.Copy {
	return []*aof.Copy{s.copyOf(h.others[0]), s.copyOf(h.others[1])}
}

// keptPattern matches the folders of copies that were set aside. Only an operator deletes them.
const keptPattern = "kept-*"

// keptDir returns the folder in which a copy is kept. The name is derived from the content, so a step that is
// repeated keeps the same copy only once.
func (h *host) keptDir(c *aof.Copy) string {
	return filepath.Join(h.data, fmt.Sprintf("kept-%08x", uint32(xxhash.Sum64String(fmt.Sprint(c.Tail, c.End, c.Damage)))))
}

// keepCopy saves the append-only files in a folder kept-*. It uses hard links, which take no room until Redis
// deletes the originals.
func (h *host) keepCopy(c *aof.Copy) error {
	dir := h.keptDir(c)
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	entries, err := os.ReadDir(h.aofDir())
	draft := filepath.Join(h.data, "keeping")
	if err := errors.Join(err, os.RemoveAll(draft), os.Mkdir(draft, 0o700)); err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Link(filepath.Join(h.aofDir(), e.Name()), filepath.Join(draft, e.Name())); err != nil {
			return err
		}
	}
	h.say("keeps its files in %s, since nothing shows that they are older than the others", dir)
	return errors.Join(os.Rename(draft, dir), atomicfile.SyncDir(h.data))
}

// moveAside moves damaged files into a folder kept-*, so that Redis starts empty and copies the data from the
// master.
func (h *host) moveAside(c *aof.Copy) error {
	dir := h.keptDir(c)
	for n := 2; aof.Exists(dir); n++ {
		dir = fmt.Sprint(h.keptDir(c), "-", n)
	}
	h.say("moves its damaged files to %s, and copies the data from the master", dir)
	return errors.Join(os.Rename(h.aofDir(), dir), atomicfile.SyncDir(h.data))
}

// unproven lists the replicas with which a master could not compare its files before it started. For each replica's
// address it holds the copy with which the master started. When such a replica boots, it compares its files with
// that copy, and keeps them if they may be newer. A replica leaves the list once it follows the master.
type unproven map[string]*aof.Copy

func (h *host) unprovenFile() string { return filepath.Join(h.data, "unproven.json") }

func (h *host) readUnproven() (u unproven) {
	if json.Unmarshal([]byte(readText(h.unprovenFile())), &u) != nil {
		return unproven{}
	}
	return u
}

func (h *host) writeUnproven(u unproven) error {
	if len(u) == 0 {
		return remove(h.unprovenFile())
	}
	text, _ := json.Marshal(u) // it has only plain types
	return writeFile(h.unprovenFile(), string(text))
}

// remove deletes a file. It is no error if the file is missing.
func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
