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

const (
	waitForCopies = time.Minute
	waitForOther  = 15 * time.Second // a replica waits for the other
	waitForReader = 10 * time.Minute // while a keeper still reads its files
)

// verdict is the result of rule 5.
type verdict struct {
	waits    health.Wait // "": the master serves
	unproven []string    // it serves only because the time is over; these replicas may have more
}

// judge applies rule 5 to the copy of a former master. replicas has the posts of their keepers,
// which are zero without an answer.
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
	case lacked == len(replicas): // electing a replica loses writes if it is the one with the bad disk
		return verdict{waits: health.WaitsDoubt}
	case open != nil && waited < patience:
		return verdict{waits: health.WaitsCopies}
	}
	return verdict{unproven: open}
}

// rank compares the copy of a replica with the post of the other replica's keeper. It gives no rank
// while it may still learn more, since an operator would choose by it.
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

// unsearched returns the tails of all copies if own has not searched for one of them, and else nil.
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

// mayBeLost reports that own could be replaced by a copy that it cannot be compared with.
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

// keptDir has the same name for the same copy, so a step that is repeated keeps it only once.
func (h *host) keptDir(c *aof.Copy) string {
	return filepath.Join(h.data, fmt.Sprintf("kept-%08x", uint32(xxhash.Sum64String(fmt.Sprint(c.Tail, c.End, c.Damage)))))
}

// keepCopy saves the files by hard links, which take no room until Redis deletes the files.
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

// moveAside leaves the machine without data.
func (h *host) moveAside(c *aof.Copy) error {
	dir := h.keptDir(c)
	for n := 2; aof.Exists(dir); n++ {
		dir = fmt.Sprint(h.keptDir(c), "-", n)
	}
	h.say("moves its damaged files to %s, and copies the data from the master", dir)
	return errors.Join(os.Rename(h.aofDir(), dir), atomicfile.SyncDir(h.data))
}

// unproven has the copy with which a master has started, for each replica that may have had more.
// Such a replica keeps its files when it boots. It leaves the list once it follows the master.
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

// remove accepts a file that is missing.
func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
